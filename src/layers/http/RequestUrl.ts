/** Reads the paths of requests, and checks the URLs of servers. */

/** Returns the URL of a request without its query. */
export const requestPath = ({ url = "" }: { readonly url?: string | undefined }): string => url.split("?", 1)[0] ?? ""

/** Returns true for text that is not a URL only because its port is too high. */
export const isPortTooHigh = (text: string): boolean => {
  const [, before = "", port] = /^(https?:\/\/[^/?#]+):(\d+)(?:[/?#]|$)/i.exec(text) ?? []
  return Number(port) > 65_535 && URL.canParse(before)
}

/**
 * Returns why `text` is not the base URL of a server, or `undefined` if it is one. Example:
 * `serverUrlProblem("http://127.0.0.1:7101")`.
 */
export const serverUrlProblem = (text: string): string | undefined => {
  if (isPortTooHigh(text)) return "the port must be at most 65535"
  const url = URL.parse(text)
  if (url === null || !/^https?:$/.test(url.protocol) || url.hostname === "") {
    return "must be a URL, such as http://127.0.0.1:7101"
  }
  const isBare = url.pathname === "/" && url.search === "" && url.hash === "" && url.username === "" &&
    url.password === ""
  return isBare ? undefined : "must be a URL without path, query or user"
}

export const usesTls = (url: string): boolean => /^https:/i.test(url)

/**
 * Returns true if all endpoints use TLS, but `url` doesn't. The client must not connect there, even
 * after a redirect, because its token and its requests could be read on the way.
 */
export const exposesToken = (endpoints: ReadonlyArray<string>, url: string): boolean =>
  endpoints.every(usesTls) && !usesTls(url)
