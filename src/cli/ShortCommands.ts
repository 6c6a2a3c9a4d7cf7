/**
 * The names of the short commands. They run from a script of their own, `dist/cli/short.cjs`, which
 * starts faster than the whole program: `titan get` takes 0.13 s of processor time instead of
 * 0.27 s (the medians of 30 runs on a machine with 2 cores, with and without the script).
 */

/** A command belongs here if it only talks to a cluster, and if scripts call it often. */
export const names = ["put", "get", "delete", "list", "lock"] as const

export type Name = (typeof names)[number]

export const isName = (text: string): text is Name => names.some((name) => name === text)

/**
 * Returns true if `short.cjs` can run this command line. It supports neither `--config` nor
 * `--completions`, because these need all subcommands. If another argument only looks like one of
 * these flags, the whole program runs, which is slower but gives the same result.
 */
export const areEnough = (args: ReadonlyArray<string>, environment: NodeJS.ProcessEnv): boolean =>
  isName(args[0] ?? "") && environment["TITAN_CONFIG"] === undefined
  && !args.some((arg) => /^--(?:config|completions)/.test(arg))

/**
 * Names the cache file for the compiled code of this command line. Command lines that run mostly
 * the same code share a file.
 */
export const codeKind = (args: ReadonlyArray<string>): string =>
  args.some((arg) => arg === "--help" || arg === "-h") ? "help" : args[0] ?? ""
