/**
 * Decides whether a *limited token*, an access token with rights to only a part of the data, may
 * send a request to the store. Every protocol of the server uses this check, through
 * `layers/teams/GuardedNode.ts`. A kind of request that has no rule here is refused.
 *
 * The decision depends only on the request and the rights. Checks that need the state are left to
 * the store (`full-path/Scoped.ts`): it checks who owns a lease, and removes the keys that the
 * token may not see from lists and watches.
 */
import { Forbidden, type Role } from "../../../services/errors/RaftErrors.ts"
import type { RequestKind } from "../../../services/machine/interface/Requests.ts"
import * as Rights from "../../../services/machine/interface/Rights.ts"
import { encodings as text } from "../fast-path/Protocol.ts"
import {
  codecs,
  decoded,
  extensionKind,
  groupedRequest,
  isGrouped,
  isNew,
  scopedRequest,
  type StoreCommand,
  type StoreQuery,
  watchRequest
} from "../full-path/Messages.ts"
import type { Keys, Operation } from "../full-path/Operations.ts"
import { allMarks } from "../ReservedPrefixes.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { type Range, toRange } from "../store/Reads.ts"
import { KeySet, rangeOf } from "./KeySet.ts"
import { prefixesOf, thingOf, writablePrefixesOf } from "./Parts.ts"

type KeyRole = "read" | "write"

const keySets = new WeakMap<Rights.Caller["rights"], Readonly<Record<KeyRole, KeySet>>>()

/** Returns the keys for which `rights` give at least the role `needed`. */
export const keysWith = (rights: Rights.Caller["rights"], needed: KeyRole): KeySet => {
  const setOf = (one: KeyRole): KeySet =>
    new KeySet(
      rights.filter(({ role }) => Rights.includes(role, one)).flatMap(one === "read" ? prefixesOf : writablePrefixesOf)
    )
  let sets = keySets.get(rights)
  if (sets === undefined) keySets.set(rights, sets = { read: setOf("read"), write: setOf("write") })
  return sets[needed]
}

/** The most characters of a key that an error message shows. */
const shownMax = 200

const describe = ({ from, to }: Range): string => {
  const text = ByteKeys.toText(from) ?? from
  const shown = JSON.stringify(text.slice(0, shownMax))
  if (to === `${from}\0`) return thingOf(text)?.slice(0, shownMax) ?? `the key ${shown}`
  if (to <= rangeOf(from).to) return thingOf(text)?.slice(0, shownMax) ?? `all keys with the prefix ${shown}`
  return `all keys of the range from ${shown}`
}

const ofText = (key: string): Range => ({ from: ByteKeys.ofText(key), to: `${ByteKeys.ofText(key)}\0` })

/**
 * Matches a *mark*: a key that a client writes when it stops waiting for a lock, so that its
 * delayed request for the lock fails. The first number in its name is the lease that it belongs to.
 */
const abandoned = new RegExp(`^${allMarks}([1-9]\\d{0,15})-[0-9a-z]{1,12}-\\d{1,16}$`)

const leaseOfKey = (key: ByteKey): number | undefined => {
  const lease = Number(abandoned.exec(key)?.[1])
  return Number.isSafeInteger(lease) ? lease : undefined
}

/** The check of one request. It keeps the first refusal. */
class Check {
  readonly #rights: Rights.Caller["rights"]
  readonly #needed: Role
  refusal: Forbidden | undefined
  /**
   * True if the store must make further checks, such as who owns a lease. The request is then
   * wrapped in a scope, which tells the store what the token may use.
   */
  isScoped = false
  readonly leases = new Set<number>()
  /**
   * True once the command has put a mark (see `abandoned`). A second one is refused, because the
   * check of a token's limit on leases and marks assumes that a command adds at most one.
   */
  hasMark = false

  constructor({ rights }: Rights.Caller, needed: Role) {
    this.#rights = rights
    this.#needed = needed
  }

  refuse(): void {
    this.refusal ??= Rights.needsEverything(this.#needed)
  }

  range(needed: KeyRole, range: Range): void {
    if (keysWith(this.#rights, needed).covers(range)) return
    // If the token may neither read nor write, the refusal names `write`, because that one right is
    // enough for both.
    if (this.refusal?.needed === "read" && needed === "write") this.refusal = undefined
    this.refusal ??= new Forbidden({ needed, part: describe(range) })
  }

  /** Permits a list or a watch if the caller may see some of its keys. */
  listed(range: Range): void {
    const visible = keysWith(this.#rights, "read")
    if (visible.covers(range) || visible.within(range).length === 0) this.range("read", range)
    else this.isScoped = true
  }

  /**
   * Refuses an unknown request. The parameter is `never`, so a new kind of request doesn't compile
   * until it has a check of its own.
   */
  refuseOther(_request: never): void {
    this.refuse()
  }

  prefix(needed: KeyRole, prefix: string): void {
    this.range(needed, rangeOf(ByteKeys.ofText(prefix)))
  }

  lease(lease: number | undefined): void {
    if (lease === undefined) return
    this.leases.add(lease)
    this.isScoped = true
  }

  /**
   * Checks the keys of an operation. If a command names a single mark, the token needs the right to
   * use the mark's lease, instead of a right to the key.
   */
  keys(needed: KeyRole, keys: Keys): void {
    const range = toRange(keys)
    const lease = keys.to === undefined && this.#needed !== "read" ? leaseOfKey(range.from) : undefined
    if (lease === undefined) this.range(needed, range)
    else this.lease(lease)
  }
}

/**
 * Checks an operation. For a transaction, it checks both branches, so that a refusal doesn't reveal
 * which branch would have run.
 */
const checkOperation = (check: Check, operation: Operation): void => {
  switch (operation._tag) {
    case "Get":
      return check.range("read", toRange(operation.keys))
    case "Put": {
      const { key, lease, value } = operation
      check.lease(lease)
      const isMark = lease !== undefined && value?.length === 0 && leaseOfKey(ByteKeys.ofBytes(key)) === lease
      if (isMark && !check.hasMark) check.hasMark = true
      else check.range("write", toRange({ from: key }))
      return
    }
    case "Delete":
      return check.keys("write", operation.keys)
    case "Txn":
      for (const { keys } of operation.compare) check.keys("read", keys)
      for (const each of [...operation.then, ...operation.else]) checkOperation(check, each)
      return
    default:
      return check.refuseOther(operation)
  }
}

export type KeyCheck = Pick<Check, "prefix" | "refuse" | "refuseOther">

export interface ExtensionRights {
  readonly checkCommand: (check: KeyCheck, command: Uint8Array) => void
  readonly checkSubscription: (check: KeyCheck, request: Uint8Array) => void
  /** Returns the prefix of a queue's keys. */
  readonly rootOf: (queue: string) => string
}

const checkCommand = (check: Check, command: StoreCommand): void => {
  switch (command._tag) {
    case "Write":
    case "WriteAsEtcd":
      return checkOperation(check, command.operation)
    case "GrantLease":
      check.isScoped = true
      return
    case "RevokeLease":
      return check.lease(command.lease)
    case "InTimeline":
      return checkCommand(check, command.command)
    // These commands affect the whole store, not only the token's keys, so no limited token may
    // send them.
    case "Compact":
    case "BeginTimeline":
      return check.refuse()
    default:
      return check.refuseOther(command)
  }
}

const checkQuery = (check: Check, extension: ExtensionRights, query: StoreQuery): void => {
  switch (query._tag) {
    case "Run":
    case "RunAsEtcd":
      return query.operation._tag === "Get"
        ? check.listed(toRange(query.operation.keys))
        : checkOperation(check, query.operation)
    case "KeepAlive":
      check.isScoped = true
      return
    case "Leases":
      check.isScoped = true
      return check.lease(query.lease)
    case "Describe":
    case "Timeline":
      return
    case "InTimeline":
      return checkQuery(check, extension, query.query)
    case "CompactedDeletions":
      return check.range("read", toRange(query.keys))
    case "FindJob":
      return check.prefix("read", extension.rootOf(query.queue))
    case "JobEnd":
      return check.range("read", toRange({ from: query.key }))
    default:
      return check.refuseOther(query)
  }
}

const checkRequest = (check: Check, extension: ExtensionRights, kind: RequestKind, bytes: Uint8Array): void => {
  const ifDecoded = <T>(request: T | undefined, run: (request: T) => void): void =>
    request === undefined ? check.refuse() : run(request)
  switch (kind) {
    case "command":
      if (bytes[0] === extensionKind) return extension.checkCommand(check, bytes)
      return isNew(bytes)
        ? ifDecoded(decoded(codecs.command, bytes), (command) => checkCommand(check, command))
        : ifDecoded(decoded(text.command, bytes), ({ key }) => check.range("write", ofText(key)))
    case "query":
      return isNew(bytes)
        ? ifDecoded(decoded(codecs.query, bytes), (query) => checkQuery(check, extension, query))
        : ifDecoded(decoded(text.query, bytes), (query) =>
          query._tag === "List"
            ? check.listed(rangeOf(ByteKeys.ofText(query.prefix)))
            : check.range("read", ofText(query.key)))
    case "subscription":
      // The etcd port sends its watches in groups. A group's request that contains no watch only
      // asks which revision the group has reached. That answer reveals no keys, so it needs no
      // check.
      if (isGrouped(bytes)) {
        return ifDecoded(
          decoded(groupedRequest, bytes),
          ({ watch }) => watch && check.range("read", toRange(watch.keys))
        )
      }
      return bytes[0] === extensionKind
        ? extension.checkSubscription(check, bytes)
        : ifDecoded(decoded(watchRequest, bytes), ({ keys }) => check.listed(toRange(keys)))
  }
}

/**
 * Checks a request. Returns the refusal, or the bytes to pass to the store: the request itself, or
 * the request wrapped in a scope if the store has more to check.
 */
export const permit = (
  extension: ExtensionRights,
  kind: RequestKind,
  request: Uint8Array,
  caller: Rights.Caller,
  needed: Role
): Uint8Array | Forbidden => {
  const check = new Check(caller, needed)
  checkRequest(check, extension, kind, request)
  if (check.refusal !== undefined || !check.isScoped) return check.refusal ?? request
  const { prefixes } = keysWith(caller.rights, needed === "read" ? "read" : "write")
  return scopedRequest.encode({
    owner: caller.name,
    prefixes: prefixes.map(ByteKeys.toBytes),
    leases: [...check.leases],
    request
  })
}
