/**
 * Names of keys. A key is any sequence of bytes. Here it is a string with one character per byte,
 * so that comparing two such strings compares their bytes, and `/` is always a separator.
 */
import type { Area } from "../../../layers/kv/ReservedPrefixes.ts"

/** A key or a prefix, with one character from U+0000 to U+00FF for each byte. */
export type Key = string

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

const sliceBytes = 8192

export const bytesOf = (key: Key): Uint8Array<ArrayBuffer> => Uint8Array.from(key, (byte) => byte.charCodeAt(0))

export const ofBytes = (bytes: Uint8Array): Key => {
  let key = ""
  for (let i = 0; i < bytes.length; i += sliceBytes) key += String.fromCharCode(...bytes.subarray(i, i + sliceBytes))
  return key
}

/**
 * Detects ASCII text, which needs no conversion because each character equals its UTF-8 byte. Most
 * keys are ASCII.
 */
const isAscii = (text: string): boolean => !/[\u0080-\uFFFF]/.test(text)

export const ofText = (text: string): Key => isAscii(text) ? text : ofBytes(encoder.encode(text))

/** Returns the key as text, or `undefined` if it is not valid UTF-8. */
export const toText = (key: Key): string | undefined => {
  if (isAscii(key)) return key
  try {
    return decoder.decode(bytesOf(key))
  } catch {
    return undefined
  }
}

export const toBase64 = (key: Key): string => btoa(key)

/** Returns the key of an item in a response. */
export const ofItem = (item: { readonly key?: string; readonly keyBase64?: string }): Key =>
  item.key === undefined ? atob(item.keyBase64 ?? "") : ofText(item.key)

const bytesMark = "base64:"

/**
 * Returns the part of the URL that names the key, which is usually the key's text. It is `base64:`
 * and the encoded bytes if the key is not UTF-8, or if the key itself begins with `base64:`.
 */
export const toRoute = (key: Key): string => {
  const text = toText(key)
  return text === undefined || text.startsWith(bytesMark) ? bytesMark + toBase64(key) : text
}

export const ofRoute = (rest: string): Key => {
  if (!rest.startsWith(bytesMark)) return ofText(rest)
  try {
    return atob(rest.slice(bytesMark.length))
  } catch {
    return ofText(rest)
  }
}

/** Returns the end of a range of keys: the first key after all that begin with `prefix`. */
export const endOf = (prefix: Key): Key | undefined => {
  const kept = prefix.replace(/\u00FF+$/, "")
  return kept === "" ? undefined : kept.slice(0, -1) + String.fromCharCode(kept.charCodeAt(kept.length - 1) + 1)
}

/** Returns the prefix that contains the key or prefix: `a/` for `a/b` and for `a/b/`. */
export const parentOf = (path: Key): Key => path.slice(0, path.slice(0, -1).lastIndexOf("/") + 1)

export const ownPrefix = "_titan/"

const owners: Readonly<Record<Area, string>> = {
  abandoned: "locks",
  barriers: "barriers",
  breakers: "circuit breakers",
  caches: "caches",
  cluster: "Effect Cluster",
  counters: "counters",
  cron: "scheduled jobs",
  elections: "elections",
  flows: "job queues",
  limits: "rate limits",
  locks: "locks",
  queues: "job queues",
  runs: "tasks that run once",
  semaphores: "semaphores",
  suspects: "job queues",
  turns: "atomic updates",
  values: "stored values"
}

/**
 * Returns the name of the Titan feature that stores `key`, such as "locks". Returns `undefined` for
 * a key outside of `ownPrefix`, which belongs to the user.
 */
export const ownerOf = (key: Key): string | undefined => {
  if (!key.startsWith(ownPrefix)) return undefined
  const area = key.slice(ownPrefix.length).split("/")[0] ?? ""
  return Object.entries(owners).find(([name]) => name === area)?.[1] ?? "own features"
}
