/**
 * Parses the keys with which programs hold locks and wait for them. Here "lock" also covers
 * elections, semaphores and barriers.
 */
import type { Contender } from "../../../features/coordination/Contender.ts"
import { unescape } from "../../../layers/kv/ReservedPrefixes.ts"

export type Kind = "lock" | "election" | "semaphore" | "barrier" | "etcd"

/** The lock to which a key belongs. */
export interface Owner {
  readonly kind: Kind
  /** The beginning of all keys of this lock. */
  readonly prefix: string
  readonly name: string
  /** The permits of a semaphore, or the number of programs that a barrier needs. */
  readonly size: number | undefined
}

const kinds: Readonly<Record<string, Kind>> = {
  locks: "lock",
  elections: "election",
  semaphores: "semaphore",
  barriers: "barrier"
}

/**
 * Returns the lock that a key below `_titan/` belongs to, or `undefined` if it is no lock's key.
 */
export const ownerOf = (key: string): Owner | undefined => {
  const [, area = "", name, size] = key.split("/")
  const kind = Object.hasOwn(kinds, area) ? kinds[area] : undefined
  if (!key.startsWith("_titan/") || kind === undefined || name === undefined || size === undefined) return undefined
  return {
    kind,
    prefix: `_titan/${area}/${name}/`,
    name: unescape(name),
    size: kind === "semaphore" || kind === "barrier" ? Number.parseInt(size, 10) || undefined : undefined
  }
}

/**
 * Returns the lock or election that a key of an etcd client belongs to, or `undefined` for other
 * keys. etcd clients name such keys `NAME/LEASE`, with the lease id in hexadecimal.
 */
export const etcdOwnerOf = (key: string, lease: number): Owner | undefined => {
  const suffix = `/${lease.toString(16)}`
  if (lease === 0 || !key.endsWith(suffix)) return undefined
  const name = key.slice(0, -suffix.length)
  return { kind: "etcd", prefix: `${name}/`, name, size: undefined }
}

/** A key as the HTTP API returns it. Keys that are not text have `keyBase64`. */
export interface KeyFields {
  readonly key?: string
  readonly keyBase64?: string
}

export interface Item extends KeyFields {
  readonly value?: string
  readonly createRevision?: number
  readonly lease?: string
}

const decoder = new TextDecoder()

const decodeBase64 = (text: string): string => decoder.decode(Uint8Array.from(atob(text), (char) => char.charCodeAt(0)))

/**
 * Returns the lock of Titan or etcd that a key of `lease` belongs to, judging by the key's name.
 * Returns `undefined` for other keys.
 */
export const ownerIn = (key: string, lease: string): Owner | undefined =>
  ownerOf(key) ?? etcdOwnerOf(key, Number(lease))

export const keyText = ({ key, keyBase64 = "" }: KeyFields): string => key ?? decodeBase64(keyBase64)

export const toContender = (item: Item): Contender => {
  const key = keyText(item)
  return {
    key,
    label: decodeBase64(item.value ?? ""),
    token: item.createRevision ?? 0,
    lease: Number(item.lease ?? 0),
    kind: key.split("/").at(-2) === "read" ? "read" : "write"
  }
}

/**
 * Returns the time at which a program's lease began, which the program has encoded in its key. It
 * is in milliseconds since 1970, by that program's clock. The program can't have taken the lock
 * earlier. Returns `undefined` for clients of etcd, whose keys have no such time.
 */
export const leaseBeganMs = ({ key, lease }: Contender): number | undefined => {
  const [, began] = new RegExp(`/${lease}-([0-9a-z]{6,10})-[0-9]+$`).exec(key) ?? []
  return began === undefined ? undefined : Number.parseInt(began, 36)
}
