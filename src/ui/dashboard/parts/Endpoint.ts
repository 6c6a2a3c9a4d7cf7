/** Completes commands of `titan` with the address of a cluster. */

/** Without `--endpoint`, clients look for servers on these ports of their machine. */
const defaultUrls = new Set(["7100", "7101", "7102", "7103"].map((port) => `http://127.0.0.1:${port}`))

/**
 * Adds `--endpoint` to a `titan` command, unless one of the servers' `urls` is a default address.
 * The flag goes before any `--`, because the words after that belong to another program.
 */
export const withEndpoint = (command: string, urls: ReadonlyArray<string>): string => {
  if (urls.length === 0 || urls.some((url) => defaultUrls.has(url))) return command
  const [own = "", ...program] = command.split(" -- ")
  return [`${own} --endpoint ${urls[0]}`, ...program].join(" -- ")
}
