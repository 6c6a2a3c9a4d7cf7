/**
 * Parses keys and ranges of keys from JSON fields and from query parameters, which have the same
 * names. A key that is not text goes in a field whose name ends in `Base64`, such as `keyBase64`.
 */
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { decodeKey, type Key, type KeyRange } from "../../../layers/kv/client/KeyRange.ts"
import { toBuffer } from "../../../layers/wire/Buffers.ts"

const base64Form = /^[A-Za-z0-9+/_-]*={0,2}$/

/** Accepts both alphabets of base64, with and without padding. */
const base64Problem = (text: string): string | undefined =>
  base64Form.test(text) && text.replace(/=+$/, "").length % 4 !== 1 ? undefined : "must be base64"

/** Bytes in base64. */
export const Base64 = Schema.String.check(Schema.makeFilter(base64Problem)).annotate({ description: "base64" })

export const encodeBase64 = (bytes: Uint8Array): string => toBuffer(bytes).toString("base64")

export const decodeBase64 = (base64: string): Uint8Array => new Uint8Array(Buffer.from(base64, "base64"))

/** Restores the plus signs of base64, which decoding a query string has turned into spaces. */
const withPlus = (base64: string): string => base64.replaceAll(" ", "+")

const text = (description: string) => Schema.optionalKey(Schema.String.annotate({ description }))
const base64 = (name: string) =>
  Schema.optionalKey(
    Schema.String.check(Schema.makeFilter((value) => base64Problem(withPlus(value)))).annotate({
      description: `The same as ${name}, but in base64, for bytes that are not text.`
    })
  )

export const keyFields = { key: text("One key."), keyBase64: base64("key") }

export const rangeFields = {
  ...keyFields,
  prefix: text("All keys that start with this text."),
  prefixBase64: base64("prefix"),
  start: text("The keys from this one on, in the order of their bytes."),
  startBase64: base64("start"),
  end: text("The keys before this one."),
  endBase64: base64("end")
}

/**
 * The parameter with the id of the timeline that a client's revision comes from. A cluster gets a
 * new timeline when it is restored or recovered, and then refuses requests that name the old one.
 */
export const timeline = text(
  "The id of the timeline that the request belongs to, from GET /v1/store. Refused in another one."
)

export const afterFields = {
  after: text("Only keys after this one. For the next page, use the last key of a page whose more is true."),
  afterBase64: base64("after")
}

const names = ["key", "prefix", "start", "end", "after"] as const
type Name = (typeof names)[number]

/** The fields of a range as a client gave them. */
export type Given = { readonly [N in Name | `${Name}Base64`]?: string }

const keyIn = (given: Given, name: Name): Key | undefined => {
  const encoded = given[`${name}Base64`]
  return given[name] ?? (encoded === undefined ? undefined : decodeBase64(withPlus(encoded)))
}

const isEmpty = (key: Key): boolean => key.length === 0

const isText = (key: Key): boolean => typeof key !== "string" || key.isWellFormed()

const keyProblem = (given: Given, name: Name, key: Key): string | undefined => {
  if (given[name] !== undefined && given[`${name}Base64`] !== undefined) {
    return `give either ${name} or ${name}Base64, not both`
  }
  // The store would read an empty end as the end of all keys.
  if ((name === "key" || name === "end") && isEmpty(key)) return "must not be empty"
  return isText(key) ? undefined : "must be valid Unicode"
}

/**
 * Checks the fields of a range, and names the field that has a problem. It doesn't check the
 * lengths of keys, because the store does that.
 */
export const check = Schema.makeFilter((given: Given) => {
  for (const name of names) {
    const key = keyIn(given, name)
    const issue = key === undefined ? undefined : keyProblem(given, name, key)
    if (issue !== undefined) return { path: [name], issue }
  }
  const forms = [keyIn(given, "key"), keyIn(given, "prefix"), keyIn(given, "start") ?? keyIn(given, "end")]
  return forms.filter((form) => form !== undefined).length > 1
    ? "give only one of key, prefix, and a range from start to end"
    : undefined
})

/** Returns the range, or `undefined` if no field is given. The fields must have passed `check`. */
export const parseRange = (given: Given): KeyRange | undefined => {
  const key = keyIn(given, "key")
  const prefix = keyIn(given, "prefix")
  if (key !== undefined) return { key }
  if (prefix !== undefined) return { prefix }
  const start = keyIn(given, "start")
  const end = keyIn(given, "end")
  if (start === undefined && end === undefined) return undefined
  return { from: start ?? "", ...(end === undefined ? {} : { to: end }) }
}

export const parseAfter = (given: Given): Key | undefined => keyIn(given, "after")

/** Returns a key as text if it is text, and in base64 otherwise. */
export const keyJson = (key: Uint8Array): { readonly key: string } | { readonly keyBase64: string } => {
  const text = decodeKey(key)
  return text === "" ? { keyBase64: encodeBase64(key) } : { key: text }
}
