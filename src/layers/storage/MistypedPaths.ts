/**
 * Recognizes a path that is really something else, such as a URL in quotes. The file system accepts
 * nearly any text as a name. Titan would create such a path in its working directory, where the
 * data is lost with the next deployment, while the intended volume or bucket stays empty.
 */
import { existsSync } from "node:fs"
import { resolve } from "node:path"

interface Mistake {
  readonly pattern: RegExp
  /** Continues "the path …", and says what to do. */
  readonly text: string
}

const mistakes: ReadonlyArray<Mistake> = [
  {
    pattern: /^\\?["'`“”„‘’]|["'`“”‘’]$/,
    text: "is in quotes. Remove them, because an environment file of Docker passes them on"
  },
  { pattern: /^\s|\s$/, text: "begins or ends with a space or a line break. Remove it" },
  { pattern: /\s#[^/]*$/, text: "ends with a comment. Move the comment to a line of its own" },
  { pattern: /^~/, text: "begins with ~, which only a shell replaces. Give an absolute path" },
  {
    pattern: /^(?:\$|%\w+%|\{\{|undefined(?:\/|$))/,
    text: "begins with a variable that was not replaced by its value. Give an absolute path"
  },
  {
    // One letter before a colon is a drive on Windows.
    pattern: /^(?:[^/.][^/]+:[/\\]|(?:s3|gs|https?|file|arn)(?::|\W*\/\/)|:\/\/|[^/]+\.amazonaws\.com(?:\/|$))/i,
    text: "looks like a URL. Give a path on this machine, or s3://BUCKET/PREFIX for an archive"
  }
]

/**
 * Returns an error message if `path` is probably a mistake. It repeats the path only if that
 * exists, and never with a password, because a mistyped URL may contain one.
 */
export const problem = (path: string): string | undefined => {
  const mistake = mistakes.find(({ pattern }) => pattern.test(path))
  if (mistake === undefined) return undefined
  if (!existsSync(path)) return `the path ${mistake.text}. Nothing was created`
  const absolute = resolve(path).replace(/:[^/:@]+@/, ":…@")
  return `the path ${mistake.text}. ${absolute} exists, and may have data of an earlier run: move its ` +
    "files to the intended place first"
}

/** Like `problem`, for an optional setting, whose name begins the message. */
export const problemOf = (setting: string, path: string | undefined): string | undefined => {
  const found = path === undefined ? undefined : problem(path)
  return found === undefined ? undefined : `${setting}: ${found}`
}
