/** Formats keys and values for people. */
import type { Entry } from "../../layers/kv/KeyValueClient.ts"
import * as Client from "../Client.ts"

const shownMax = 60

const isPrintable = (text: string): boolean => !/\p{Cc}/u.test(text)

/**
 * Formats a value for one line of output. Printable text is shown, and shortened if it is long. Any
 * other value is shown as its number of bytes.
 */
export const value = (bytes: Uint8Array): string => {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(bytes)
    if (isPrintable(text)) return text.length <= shownMax ? text : `${text.slice(0, shownMax)}…`
  } catch {
    // Not UTF-8.
  }
  return `(${bytes.length} bytes)`
}

/** Returns the text as it is, or as a JSON string if it has control characters. */
export const text = (given: string): string => isPrintable(given) ? given : JSON.stringify(given)

/** Returns the key as text, or in base64 if it is not text. */
export const key = ({ key, keyBytes }: Pick<Entry, "key" | "keyBytes">): string =>
  key === "" ? `(base64) ${Client.base64(keyBytes)}` : text(key)

/**
 * Quotes text as a shell argument. Uses single quotes if it has characters such as `$`, which a
 * shell would interpret between double quotes.
 */
const argument = (given: string): string =>
  isPrintable(given) && /[$`\\!"]/.test(given) ? `'${given.replaceAll("'", "'\\''")}'` : JSON.stringify(given)

/**
 * Returns the hint at the end of a partial list, which tells the user how to list the keys after
 * `last`.
 */
export const more = (last: string): string =>
  last === ""
    ? "more keys; the last one here is not text, so use titan export or the HTTP API to get those after it"
    : `more keys: --after ${argument(last)}`
