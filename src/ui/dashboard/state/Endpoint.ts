/** Completes commands of `titan` with the addresses of a cluster. */
import type { ServerView } from "../../../server/ui/Protocol.ts"
import { shellWord } from "../../../services/text/Wording.ts"

/** Without `--endpoint`, clients look for servers on these ports of their machine. */
const defaultUrls = new Set(["7100", "7101", "7102", "7103"].map((port) => `http://127.0.0.1:${port}`))

/** Returns the addresses of the members. It leaves out removed servers, which serve no clients. */
export const memberUrls = (servers: ReadonlyArray<Pick<ServerView, "member" | "url">> = []): ReadonlyArray<string> =>
  servers.flatMap(({ member, url }) => member === null || url === null ? [] : [url])

/**
 * Adds `--endpoint` to a `titan` command, unless all `urls` are default addresses. The flag names
 * every server, so that the command works while some are down. It goes before any `--`, because the
 * words after that belong to another program.
 */
export const withEndpoint = (command: string, urls: ReadonlyArray<string>): string => {
  if (urls.every((url) => defaultUrls.has(url))) return command
  const [own = "", ...program] = command.split(" -- ")
  return [`${own} --endpoint ${shellWord(urls.join(","))}`, ...program].join(" -- ")
}

/** Matches a command of `titan`, except those that contact no running cluster. */
const clusterCommand = /\btitan (?!dev|serve|recover|snapshot (?:status|restore))[a-z]/

/** Returns the flag `--endpoint` if a command in `advice` needs it, and otherwise "". */
export const flagForAdvice = (advice: ReadonlyArray<string>, urls: ReadonlyArray<string>): string =>
  advice.some((text) => clusterCommand.test(text)) ? withEndpoint("", urls).trim() : ""
