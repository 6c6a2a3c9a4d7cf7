/**
 * Executes the commands of the store's full path, which has transactions and leases,
 * and answers its queries.
 *
 * A timeline is the life of a cluster from one creation, restore or recovery to the next. A `scope`
 * holds the keys and leases that an access token with limited rights may use.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { copied, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { ReadContext } from "../../../services/StateMachine.ts"
import type {
  BasicCommand,
  BasicQuery,
  LeaseStatus,
  StoreAnswer,
  StoreCommand,
  StoreQuery,
  StoreResult
} from "../full-path/Messages.ts"
import { mayWrite, type Operation } from "../full-path/Operations.ts"
import { allQueues } from "../ReservedPrefixes.ts"
import type { Scope } from "../rights/Scope.ts"
import { restrict } from "../rights/VisibleKeys.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { contains, copyReadable, type Readable, toRange } from "../store/Reads.ts"
import type { LeaseClock } from "../store/Replica.ts"
import { Budget, type Failure, invalid, isFailure, tooLarge } from "../store/Results.ts"
import type { State } from "../store/State.ts"
import * as Timeline from "../store/Timeline.ts"
import { deleteAttached, runOperation, runQuery } from "../store/Transactions.ts"
import { briefQueryKeysMax, shortQueryKeysMax, tooManyKeys } from "../store/Visits.ts"
import type { Extension } from "./Extension.ts"
import { etcdProblem, mayGrow, operationProblem, partProblem } from "./Validation.ts"

/** The longest time to live of a lease: as in etcd, 285 years. */
const ttlMsMax = 9_000_000_000_000

type Of<T extends StoreCommand["_tag"]> = Extract<StoreCommand, { readonly _tag: T }>

const problemOf = { Write: operationProblem, WriteAsEtcd: etcdProblem, Part: partProblem }

/**
 * Validates and runs an operation. `rules` selects the store's own rules (`Write`), those of etcd
 * (`WriteAsEtcd`), or those for the store's part of a SQL transaction (`Part`).
 */
export function* write(
  state: State,
  rules: keyof typeof problemOf,
  operation: Operation,
  index: LogIndex
): Steps<StoreResult> {
  const problem = problemOf[rules](operation)
  if (problem !== undefined) return invalid(problem)
  const result = yield* runOperation(state, operation, index, rules === "WriteAsEtcd")
  return isFailure(result) ? result : { _tag: "Done", revision: state.revision, result }
}

const grant = (
  { grants, revision }: State,
  { lease, ttlMs }: Of<"GrantLease">,
  index: LogIndex,
  owner: string | undefined
): StoreResult => {
  if (ttlMs < 1 || ttlMs > ttlMsMax) return invalid(`ttlMs must be a whole number from 1 to ${ttlMsMax}`)
  if (lease !== undefined && grants.get(lease) !== undefined) return { _tag: "LeaseExists", lease }
  // A token with limited rights may not choose an id that the server could have assigned recently.
  // Another client may have had a lease with that id, and not know that it has ended. That client
  // would mistake the new lease for its own, and attach its keys to it.
  if (owner !== undefined && lease !== undefined && lease < index && Timeline.isRecent(lease, index)) {
    return invalid("another token may have had this lease id; let the server choose one")
  }
  let id = lease ?? index
  // The default id is the entry's index. Skip ids that clients have already chosen themselves.
  while (grants.get(id) !== undefined) id++
  grants.grant(id, { ttlMs, revision: index, owner })
  return { _tag: "Granted", revision, lease: id, ttlMs, grantRevision: index }
}

function* revoke(state: State, { grantRevision, lease }: Of<"RevokeLease">, index: LogIndex): Steps<StoreResult> {
  const granted = state.grants.get(lease)
  if (granted === undefined || (grantRevision ?? granted.revision) !== granted.revision) {
    return { _tag: "LeaseNotFound", lease }
  }
  const deleted = yield* deleteAttached(state, lease, index)
  state.grants.end(lease)
  return { _tag: "Revoked", revision: state.revision, deleted }
}

const compact = (state: State, { revision }: Of<"Compact">): StoreResult => {
  if (revision > state.revision) return { _tag: "FutureRevision", revision: state.revision }
  if (revision <= state.compactedRevision) return { _tag: "Compacted", revision: state.compactedRevision }
  state.compact(revision)
  return { _tag: "CompactedTo", revision }
}

function* executeBasic(
  state: State,
  command: BasicCommand,
  index: LogIndex,
  owner: string | undefined
): Steps<StoreResult> {
  switch (command._tag) {
    case "Write":
    case "WriteAsEtcd":
      return yield* write(state, command._tag, command.operation, index)
    case "GrantLease":
      return grant(state, command, index, owner)
    case "RevokeLease":
      return yield* revoke(state, command, index)
    case "Compact":
      return compact(state, command)
  }
}

/**
 * Returns the answer `Timeline`, which names the present timeline. A request for another timeline
 * gets this answer too.
 */
const checkTimeline = (
  { timeline }: State
) => ({ _tag: "Timeline", ...(timeline === undefined ? {} : { timeline }) } as const)

/** Executes the command of entry `index`. A lease that it grants belongs to `owner`. */
export function* execute(state: State, command: StoreCommand, index: LogIndex, owner?: string): Steps<StoreResult> {
  switch (command._tag) {
    case "BeginTimeline":
      if (!Timeline.isValid(command)) return invalid("a timeline has an id of 16 hexadecimal digits, and a cluster")
      yield* Timeline.begin(state, command, index)
      return checkTimeline(state)
    case "InTimeline":
      return state.timeline?.id === command.timeline
        ? yield* executeBasic(state, command.command, index, owner)
        : checkTimeline(state)
    default:
      return yield* executeBasic(state, command, index, owner)
  }
}

/** Returns true if a command may add keys, values or leases. */
export const growsStore = (command: StoreCommand): boolean =>
  command._tag === "InTimeline"
    ? growsStore(command.command)
    : command._tag === "GrantLease" || ("operation" in command && mayGrow(command.operation))

/**
 * Calls `view` to get a point-in-time copy of some keys or leases. If the copy has many items,
 * takes it again through `copied`, which lets the node apply commands while the caller reads it.
 */
function* viewed<T extends { readonly count: number }>(view: () => T): Steps<T> {
  const present = view()
  return present.count > shortQueryKeysMax ? yield* copied(view, present.count <= briefQueryKeysMax) : present
}

function* keysOf(
  { pace }: State,
  attached: Iterable<ByteKey>,
  scope: Scope | undefined
): Steps<ReadonlyArray<Uint8Array> | Failure> {
  const budget = new Budget()
  const keys: Array<Uint8Array> = []
  for (const key of attached) {
    if (pace.isDue()) yield
    if (scope?.keys.has(key) === false) continue
    if (!budget.take(key.length)) return tooLarge
    keys.push(ByteKeys.toBytes(key))
  }
  return keys
}

const tooManyLeases = invalid("there are too many leases for one answer: request a single one by its id")

function* leases(
  state: State,
  lease: number | undefined,
  clock: LeaseClock | undefined,
  scope: Scope | undefined
): Steps<StoreAnswer> {
  const status = (id: number, ttlMs: number): LeaseStatus => {
    const remainingMs = clock?.remainingMs(id)
    return { lease: id, ttlMs, ...(remainingMs === undefined ? {} : { remainingMs }) }
  }
  if (lease !== undefined) {
    const { grant, keys: attached, revision } = yield* viewed(() => ({
      ...state.grants.viewKeys(lease),
      grant: state.grants.get(lease),
      revision: state.revision
    }))
    if (grant === undefined) return { _tag: "LeaseNotFound", lease }
    const keys = yield* keysOf(state, attached, scope)
    return "_tag" in keys ? keys : { _tag: "Leases", revision, leases: [{ ...status(lease, grant.ttlMs), keys }] }
  }
  const { itemsMax } = new Budget()
  if (scope === undefined && state.grants.size > itemsMax) return tooManyLeases
  const { entries, revision } = yield* viewed(() => ({ ...state.grants.view(), revision: state.revision }))
  const all: Array<LeaseStatus> = []
  for (const [id, { ttlMs }] of entries) {
    if (scope?.hasLease(state.grants, id) !== false) all.push(status(id, ttlMs))
    if (scope !== undefined && all.length > itemsMax) return tooManyLeases
    if (state.pace.isDue()) yield
  }
  return { _tag: "Leases", revision, leases: all }
}

type Query<T extends StoreQuery["_tag"]> = Extract<StoreQuery, { readonly _tag: T }>

function* run(state: State, { _tag, operation }: Query<"Run" | "RunAsEtcd">, scope?: Scope): Steps<StoreAnswer> {
  const problem = (_tag === "Run" ? operationProblem(operation) : etcdProblem(operation))
    ?? (mayWrite(operation) ? "this operation may change keys, so it must be a command" : undefined)
  if (problem !== undefined) return invalid(problem)
  let read: Readable = state
  let result = yield* runQuery(restrict(read, scope?.keys), operation, shortQueryKeysMax)
  for (const keysMax of [briefQueryKeysMax, Infinity]) {
    if (result !== tooManyKeys) break
    // Release the previous copy before waiting for the next one. A copy takes more memory with each
    // write to the store.
    read = state
    read = yield* copied(() => copyReadable(state), keysMax === briefQueryKeysMax)
    result = yield* runQuery(restrict(read, scope?.keys), operation, keysMax)
  }
  return isFailure(result) ? result : { _tag: "Done", revision: read.revision, result }
}

function* compactedDeletions(state: State, { keys, revision }: Query<"CompactedDeletions">): Steps<StoreAnswer> {
  const all = state.compactedDeletions
  if (all === undefined || revision !== state.compactedRevision) return { _tag: "CompactedDeletions" }
  const range = toRange(keys)
  const deleted: Array<Uint8Array> = []
  for (const key of all) {
    if (contains(range, key)) deleted.push(ByteKeys.toBytes(key))
    if (state.pace.isDue()) yield
  }
  return { _tag: "CompactedDeletions", keys: deleted }
}

/**
 * Renews leases, except those granted in an earlier timeline. Such a lease comes from a backup, and
 * its holder may have released it after the backup was taken. Those leases, and the leases outside
 * of `scope`, are reported as ended.
 */
const keepAlive = (
  { grants, timeline }: State,
  leases: ReadonlyArray<number>,
  clock: LeaseClock | undefined,
  read: ReadContext | undefined,
  scope: Scope | undefined
): StoreAnswer => {
  const clusterId = clock?.clusterId()
  // A restored cluster is about to begin its own timeline, which decides which leases can be
  // renewed. Until then, answer `NotLeading`, so that the client asks again.
  const isOver = timeline !== undefined && clusterId !== undefined && timeline.clusterId !== clusterId
  if (clock === undefined || isOver) return { _tag: "NotLeading" }
  const isPresent = (lease: number): boolean =>
    (grants.get(lease)?.revision ?? 0) >= (timeline?.revision ?? 0) && scope?.hasLease(grants, lease) !== false
  if (leases.every(isPresent)) return clock.keepAlive(leases, read)
  const answer = clock.keepAlive(leases.filter(isPresent), read)
  if (answer._tag === "NotLeading") return answer
  const renewed = new Map(answer.leases.map(({ lease, ttlMs }) => [lease, ttlMs]))
  return { ...answer, leases: leases.map((lease) => ({ lease, ttlMs: renewed.get(lease) ?? 0 })) }
}

function* answerBasic(
  state: State,
  query: BasicQuery,
  clock: LeaseClock | undefined,
  read: ReadContext | undefined,
  scope: Scope | undefined
): Steps<StoreAnswer> {
  switch (query._tag) {
    case "Run":
      return yield* run(state, query, scope)
    case "KeepAlive":
      return keepAlive(state, query.leases, clock, read, scope)
    case "Leases":
      return yield* leases(state, query.lease, clock, scope)
    case "Describe":
      return {
        _tag: "Description",
        revision: state.revision,
        compactedRevision: state.compactedRevision,
        keys: state.keys.size,
        leases: state.grants.size,
        bytes: state.bytes,
        historyBytes: state.history.bytes
      }
  }
}

/**
 * Answers a query. `read` says when it arrived and whether a quorum has confirmed the leader, which
 * keep-alives depend on. `clock` is absent if this server does not count down leases. Lists leave
 * out the keys and leases outside of `scope`.
 */
export function* answer(
  state: State,
  { findJob, withoutPayload }: Extension,
  query: StoreQuery,
  clock: LeaseClock | undefined,
  read?: ReadContext,
  scope?: Scope
): Steps<StoreAnswer> {
  switch (query._tag) {
    case "Timeline":
      return checkTimeline(state)
    case "InTimeline":
      return state.timeline?.id === query.timeline
        ? yield* answerBasic(state, query.query, clock, read, scope)
        : checkTimeline(state)
    case "RunAsEtcd":
      return yield* run(state, query, scope)
    case "CompactedDeletions":
      return yield* compactedDeletions(state, query)
    case "FindJob": {
      const from = ByteKeys.toBytes(findJob(state, query.queue, query.id) ?? allQueues)
      return yield* run(state, { _tag: "Run", operation: { _tag: "Get", keys: { from } } })
    }
    case "JobEnd": {
      const got = yield* run(state, { _tag: "Run", operation: { _tag: "Get", keys: { from: query.key } } })
      if (got._tag !== "Done" || got.result._tag !== "Got") return got
      const items = got.result.items.map((item) => ({ ...item, value: withoutPayload(item.value) }))
      return { ...got, result: { ...got.result, items } }
    }
    default:
      return yield* answerBasic(state, query, clock, read, scope)
  }
}
