/** Parses the server URLs of `--endpoint`, `TITAN_ENDPOINTS` and `endpoints` in a settings file. */
import { serverUrlProblem } from "../../layers/http/RequestUrl.ts"

/**
 * Splits lists at commas and trims spaces. A value that has only commas and spaces is kept as it
 * is, so that the check of URLs refuses it instead of ignoring it.
 */
export const split = (given: ReadonlyArray<string>): ReadonlyArray<string> =>
  given.flatMap((text) => {
    const urls = text.split(",").map((one) => one.trim()).filter((one) => one !== "")
    return urls.length === 0 ? [text] : urls
  })

/**
 * Returns what is wrong with a server URL, or `undefined` if it is valid. If the text is only a
 * port or lacks a scheme, the message suggests a complete URL that begins with `scheme`.
 */
export const urlProblem = (text: string, scheme: "http" | "https"): string | undefined => {
  const problem = serverUrlProblem(text)
  if (problem === undefined) return undefined
  const meant = /^\d{1,5}$/.test(text) ? `${scheme}://127.0.0.1:${text}` : `${scheme}://${text}`
  return serverUrlProblem(meant) === undefined && !text.includes("://") ? `${problem}; did you mean ${meant}?` : problem
}
