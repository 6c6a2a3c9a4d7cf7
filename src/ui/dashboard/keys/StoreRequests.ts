/**
 * The dashboard's requests to the key-value store. Most are transactions, because a transaction can
 * name a key that is not text, keep a key's lease, and return the current value if a condition
 * fails.
 */
import { decodeBase64 } from "../../Base64.ts"
import { endOf, type Key, ofItem, toBase64 } from "../state/KeyNames.ts"
import { json } from "../state/Requests.ts"
import { seesBetween, tokenLimits } from "../state/TokenRights.ts"
import * as Listing from "./Listing.ts"

/** A key without its value. */
export interface Version {
  readonly revision: number
  readonly createRevision: number
  readonly version: number
  readonly lease: string | undefined
}

export interface StoredKey extends Version {
  readonly value: Uint8Array<ArrayBuffer>
}

interface Item {
  readonly key?: string
  readonly keyBase64?: string
  readonly value?: string
  readonly revision: number
  readonly createRevision: number
  readonly version: number
  readonly lease?: string
}

interface Result {
  readonly items?: ReadonlyArray<Item>
  readonly count?: number
  readonly more?: boolean
  readonly deleted?: number
}

interface Answer {
  readonly succeeded: boolean
  readonly revision: number
  readonly results: ReadonlyArray<Result>
}

const run = (transaction: unknown): Promise<Answer> => json<Answer>("v1/txn", "POST", transaction)

/** Returns a sentence about an error of a request. */
export const messageOf = (error: unknown): string => error instanceof Error ? error.message : String(error)

const encodeValue = (bytes: Uint8Array): string => {
  const parts: Array<string> = []
  // Encode slices of a multiple of three bytes. Their base64 has no padding, so it can be joined.
  const slice = 3 << 13
  for (let i = 0; i < bytes.length; i += slice) parts.push(btoa(String.fromCharCode(...bytes.subarray(i, i + slice))))
  return parts.join("")
}

const toVersion = ({ createRevision, lease, revision, version }: Item): Version => ({
  createRevision,
  lease,
  revision,
  version
})

const toStored = (item: Item | undefined): StoredKey | undefined =>
  item === undefined ? undefined : { ...toVersion(item), value: decodeBase64(item.value ?? "") }

export interface KeyAt {
  /** `undefined` if there is no such key. */
  readonly stored: StoredKey | undefined
  /** The revision of the store. */
  readonly revision: number
}

/** Reads a key as it is now, or as it was after `revision`. */
export const readKey = async (key: Key, revision?: number): Promise<KeyAt> => {
  const answer = await run({ then: [{ get: { keyBase64: toBase64(key), revision } }] })
  return { stored: toStored(answer.results[0]?.items?.[0]), revision: answer.revision }
}

export const readVersion = async (key: Key, revision: number): Promise<Version | undefined> => {
  const answer = await run({ then: [{ get: { keyBase64: toBase64(key), keysOnly: true, revision } }] })
  const item = answer.results[0]?.items?.[0]
  return item === undefined ? undefined : toVersion(item)
}

/** The most keys that one `GET /v1/kv` request asks for. */
const listLimitMax = 1000

/** Asks for the keys from `start` on and before `end`. Without `limit`, only counts them. */
interface RangeRead {
  readonly start: Key
  readonly end: Key | undefined
  readonly limit?: number
}

type List = Result & Pick<Answer, "revision">

const countOf = (prefix: Key): RangeRead => ({ start: prefix, end: endOf(prefix) })

const rangeOf = ({ end, start }: RangeRead) => ({
  startBase64: toBase64(start),
  ...(end === undefined ? {} : { endBase64: toBase64(end) })
})

/**
 * Reads ranges of keys at one revision. The returned revision is 0 if the user's access token may
 * see none of the ranges. If the token has full rights, this sends one transaction. A transaction
 * needs a right for every key of a range, so for a limited token this sends list requests instead,
 * which leave out the keys that the token may not see.
 */
const readRanges = async (reads: ReadonlyArray<RangeRead>, revision?: number): Promise<Omit<Answer, "succeeded">> => {
  const limits = tokenLimits.get()
  if (limits === undefined) {
    const then = reads.map((read) => {
      const { limit } = read
      return {
        get: { ...rangeOf(read), revision, ...(limit === undefined ? { countOnly: true } : { limit, keysOnly: true }) }
      }
    })
    return run({ then })
  }
  const results: Array<Result> = []
  for (const read of reads) {
    const { end, limit, start } = read
    const query: URLSearchParams = new URLSearchParams({
      ...rangeOf(read),
      ...(limit === undefined
        ? { "count-only": "true" }
        : { limit: String(Math.min(limit, listLimitMax)), "keys-only": "true" }),
      ...(revision === undefined ? {} : { revision: String(revision) })
    })
    // At revision 0 the store is still empty, and the server refuses to read at that revision.
    const result: List | undefined = revision !== 0 && seesBetween(limits, start, end)
      ? await json<List>(`v1/kv?${query}`)
      : undefined
    revision ??= result?.revision
    results.push(result ?? {})
  }
  return { results, revision: revision ?? 0 }
}

/** Returns the number of keys that begin with `prefix`, and the revision of the store. */
export const countKeys = async (prefix: Key): Promise<{ readonly count: number; readonly revision: number }> => {
  const answer = await readRanges([countOf(prefix)])
  return { count: answer.results[0]?.count ?? 0, revision: answer.revision }
}

export interface KeyPage {
  readonly keys: ReadonlyArray<Key>
  readonly more: boolean
}

/** Returns the first keys from `start` on and before `end`. */
export const readKeys = async (start: Key, end: Key | undefined, limit: number): Promise<KeyPage> => {
  const answer = await readRanges([{ start, end, limit }])
  const [result] = answer.results
  return { keys: (result?.items ?? []).map(ofItem), more: result?.more === true }
}

const pageKeys = 500

export interface ListingAt {
  readonly listing: Listing.Listing
  readonly revision: number
}

/**
 * Reads one page of the keys and sub-prefixes directly below `prefix`, beginning at `start`. The
 * page has at least `entriesMin` entries, unless fewer are left. For a sub-prefix, the page holds
 * only the number of its keys. All requests read the store at the same revision.
 */
export const readListing = async (prefix: Key, start: Key, entriesMin: number): Promise<ListingAt> => {
  let entries: ReadonlyArray<Listing.Entry> = []
  let next: Key | undefined = start
  let revision: number | undefined
  let count = 0
  while (next !== undefined && entries.length < entriesMin) {
    const last = entries.at(-1)
    const page: RangeRead = { start: next, end: endOf(prefix), limit: pageKeys }
    const answer = await readRanges([countOf(last?.isPrefix === true ? last.path : prefix), page], revision)
    const [{ count: found = 0 } = {}, { items = [], more = false } = {}] = answer.results
    if (revision === undefined) count = found
    else if (last?.isPrefix === true) entries = [...entries.slice(0, -1), { ...last, count: found }]
    revision ??= answer.revision
    const group = Listing.group(prefix, items.map(ofItem))
    const end = group.at(-1)
    entries = [...entries, ...group]
    next = more && end !== undefined ? Listing.after(end) : undefined
  }
  const last = entries.at(-1)
  if (next !== undefined && last?.isPrefix === true) {
    const answer = await readRanges([countOf(last.path)], revision)
    entries = [...entries.slice(0, -1), { ...last, count: answer.results[0]?.count ?? last.count }]
  }
  return { listing: { prefix, start, entries, next, count }, revision: revision ?? 0 }
}

/** The result of a write: the new revision, or what another client has stored in the meantime. */
export type Written =
  | { readonly _tag: "Written"; readonly revision: number }
  | { readonly _tag: "Conflict"; readonly stored: StoredKey | undefined }

const write = async (key: Key, seen: Version | undefined, operation: unknown): Promise<Written> => {
  const keyBase64 = toBase64(key)
  const answer = await run({
    compare: [{ keyBase64, revision: seen?.revision ?? 0 }],
    then: [operation],
    else: [{ get: { keyBase64 } }]
  })
  return answer.succeeded
    ? { _tag: "Written", revision: answer.revision }
    : { _tag: "Conflict", stored: toStored(answer.results[0]?.items?.[0]) }
}

/** Writes a value if the key still is as the user has seen it. The key keeps its lease. */
export const putKey = (key: Key, seen: Version | undefined, value: Uint8Array): Promise<Written> =>
  write(key, seen, {
    put: {
      keyBase64: toBase64(key),
      value: encodeValue(value),
      ...(seen?.lease === undefined ? {} : { keepLease: true })
    }
  })

export const deleteKey = (key: Key, seen: Version): Promise<Written> =>
  write(key, seen, { delete: { keyBase64: toBase64(key) } })

/**
 * Deletes all keys that begin with `prefix`. With `seenRevision`, deletes them only if none has
 * changed since. Returns their number, or `undefined` if that condition does not hold.
 */
export const deletePrefix = async (prefix: Key, seenRevision?: number): Promise<number | undefined> => {
  const prefixBase64 = toBase64(prefix)
  const answer = await run({
    compare: seenRevision === undefined ? [] : [{ prefixBase64, is: "<", revision: seenRevision + 1 }],
    then: [{ delete: { prefixBase64 } }]
  })
  return answer.succeeded ? answer.results[0]?.deleted ?? 0 : undefined
}

export interface Lease {
  readonly lease: string
  readonly ttlMs: number
  readonly remainingMs?: number
}

export const readLease = (lease: string): Promise<Lease> => json<Lease>(`v1/leases/${lease}`)

export const compactedRevision = async (): Promise<number> =>
  (await json<{ readonly compactedRevision: number }>("v1/store")).compactedRevision
