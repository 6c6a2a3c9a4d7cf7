/**
 * Sends commands and queries to the store, and turns its failures into errors.
 *
 * The store has two protocols, `fast-path` and `full-path`, and this module chooses between them
 * for all callers. It uses the fast path for every request that it can express.
 *
 * A timeline is the life of a cluster from one creation, restore or recovery to the next. Revisions
 * can repeat in another timeline.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as RepeatedCallback from "../../../services/machine/requests/RepeatedCallback.ts"
import type { ProposeError, RaftClient, ReadError } from "../../../services/RaftClient.ts"
import {
  Malformed,
  type ReadOptions,
  type Stale,
  type StaleOptions,
  type StaleTarget,
  type Target
} from "../../../services/StateMachine.ts"
import type { Reading } from "../Arguments.ts"
import * as Protocol from "../fast-path/Protocol.ts"
import {
  type BasicCommand,
  type BasicQuery,
  type StoreAnswer,
  type StoreCommand,
  type StoreQuery,
  type StoreResult,
  type Timeline
} from "../full-path/Messages.ts"
import type { Operation } from "../full-path/Operations.ts"
import { keyBytesMax } from "../model/Limits.ts"
import { allAreas } from "../ReservedPrefixes.ts"
import type { Failure } from "../store/Results.ts"
import * as LeaseTimelines from "./LeaseTimelines.ts"
import { Compacted, FutureRevision, KeyNotFound, LeaseExists, LeaseNotFound, type StoreError } from "./StoreErrors.ts"
import * as Txn from "./Txn.ts"

/**
 * The property under which a store object exposes its `RaftClient`. Job queues send their commands
 * through that client.
 */
export const connection = Symbol.for("titan/kv/connection")

/**
 * Makes the error for an invalid request. It trims the message, because servers pad the text of a
 * failure to a fixed size (`full-path/FixedText.ts`).
 */
export const malformed = (message: string): Malformed =>
  new Malformed({ message: `not applied: ${message.trimEnd()}`, reason: "Unencodable" })

/** Fails with `Malformed` if a check of the arguments has found a problem. */
export const refuseIf = (problem: string | undefined): Effect.Effect<void, Malformed> =>
  problem === undefined ? Effect.void : Effect.fail(malformed(problem))

const toError = (failure: Failure): StoreError | Malformed => {
  switch (failure._tag) {
    case "Invalid":
      return malformed(failure.message)
    case "Compacted":
      return new Compacted({ revision: failure.revision })
    case "FutureRevision":
      return new FutureRevision({ revision: failure.revision })
    case "LeaseNotFound":
      return new LeaseNotFound({ lease: failure.lease })
    case "LeaseExists":
      return new LeaseExists({ lease: failure.lease })
    case "KeyNotFound":
      return new KeyNotFound({ key: failure.key })
  }
}

const isFailure = (answer: { readonly _tag: string }): answer is Failure => failureTags.has(answer._tag)

const failureTags: ReadonlySet<string> = new Set<Failure["_tag"]>([
  "Invalid",
  "Compacted",
  "FutureRevision",
  "LeaseNotFound",
  "LeaseExists",
  "KeyNotFound"
])

type Tagged = { readonly _tag: string }

const isTimeline = (answer: Tagged): answer is { readonly _tag: "Timeline"; readonly timeline?: Timeline } =>
  answer._tag === "Timeline"

/** Returns the error for a revision of an earlier timeline. */
const compactedBy = ({ timeline }: { readonly timeline?: Timeline }): Compacted =>
  new Compacted({ revision: Math.max(0, (timeline?.revision ?? 0) - 1) })

/**
 * Returns the answer if it has one of the expected tags. If the answer is a failure, fails with the
 * matching error. An unexpected `Timeline` answer means that the request named a timeline other
 * than the present one, so this fails with `Compacted`. Any other answer is a defect.
 */
export const expecting = <A extends Tagged, T extends A["_tag"]>(
  answer: A,
  expected: ReadonlyArray<T>
): Effect.Effect<Extract<A, { readonly _tag: T }>, StoreError | Malformed> => {
  const isExpected = (given: A): given is Extract<A, { readonly _tag: T }> => expected.some((tag) => tag === given._tag)
  if (isExpected(answer)) return Effect.succeed(answer)
  if (isTimeline(answer)) return Effect.fail(compactedBy(answer))
  return isFailure(answer)
    ? Effect.fail(toError(answer))
    : Effect.die(new Error(`the store answered ${answer._tag}`))
}

type Expected<A extends Tagged, T> = Extract<A, { readonly _tag: T }>

/**
 * Returns functions that send a request to `target` once, without retries, and pass on its errors.
 * Each function takes the tags of the answers that the caller expects (see `expecting`).
 */
export const direct = <E1, E2, E3>(target: Target<E1, E2> & StaleTarget<E3>) => {
  const store = Protocol.store.on(target)
  return {
    write: <T extends StoreResult["_tag"]>(
      command: StoreCommand,
      expected: ReadonlyArray<T>
    ): Effect.Effect<Expected<StoreResult, T>, E1 | StoreError | Malformed> =>
      Effect.flatMap(store.propose(command), (result) => expecting(result, expected)),
    read: <T extends StoreAnswer["_tag"]>(
      query: StoreQuery,
      expected: ReadonlyArray<T>,
      options?: ReadOptions
    ): Effect.Effect<Expected<StoreAnswer, T>, E2 | StoreError | Malformed> =>
      Effect.flatMap(store.read(query, options), (answer) => expecting(answer, expected)),
    readStale: <T extends StoreAnswer["_tag"]>(
      query: StoreQuery,
      expected: ReadonlyArray<T>,
      options?: StaleOptions
    ): Effect.Effect<Stale<Expected<StoreAnswer, T>>, E3 | StoreError | Malformed> =>
      Effect.flatMap(
        store.readStale(query, options),
        (stale) => Effect.map(expecting(stale.answer, expected), (answer) => ({ ...stale, answer }))
      )
  }
}

/**
 * Sends commands to the store. `expected` lists the tags of the results that the caller handles
 * (see `expecting`).
 */
export interface Writes<E> {
  readonly write: <T extends StoreResult["_tag"]>(
    command: BasicCommand,
    expected: ReadonlyArray<T>
  ) => Effect.Effect<Expected<StoreResult, T>, E | StoreError | Malformed>
}

const decoder = new TextDecoder()

const changesUserKey = (operation: Operation): boolean => {
  if (operation._tag === "Txn") return [...operation.then, ...operation.else].some(changesUserKey)
  if (operation._tag === "Get") return false
  const key = operation._tag === "Put" ? operation.key : operation.keys.from
  return !decoder.decode(key).startsWith(allAreas)
}

/** Sends an operation as a command. Returns its result, and the store's revision after it. */
export const write = Effect.fnUntraced(function*<A, E>(store: Writes<E>, { operation, resultOf }: Txn.Operation<A>) {
  const given = yield* Effect.mapError(Effect.fromResult(operation), malformed)
  if ((yield* RepeatedCallback.IsRunning)() && changesUserKey(given)) return yield* RepeatedCallback.refusal
  const { result, revision } = yield* store.write({ _tag: "Write", operation: given }, ["Done"])
  return { result: resultOf(result), revision }
})

/**
 * Returns a transaction that runs `change` if the key's revision is `ifRevision`, or if
 * `ifRevision` is undefined. Otherwise the transaction reads the key.
 */
export const conditional = <A>(key: string, change: Txn.Operation<A>, ifRevision: number | undefined) =>
  Txn.if(...ifRevision === undefined ? [] : [Txn.revision(key).is(ifRevision)]).then(change).else(Txn.get(key))

/** A put or a delete of a text key. A put may attach the key to a lease. */
export type KeyCommand = Protocol.Command & Pick<Txn.PutOptions, "lease">
export type { Answer as KeyAnswer, Query as KeyQuery, Result as KeyResult } from "../fast-path/Protocol.ts"

/** Puts, deletes, gets and lists text keys. `writes` sends the puts that have a lease. */
export const textKeys = <E1, E2, E3>(target: Target<E1, E2> & StaleTarget<E3>, writes?: Writes<E1>) => {
  const { propose, read, readStale } = Protocol.wire.on(target)
  function change(command: KeyCommand & { readonly lease?: never }): Effect.Effect<Protocol.Result, E1 | Malformed>
  function change(command: KeyCommand): Effect.Effect<Protocol.Result, E1 | StoreError | Malformed>
  function change(command: KeyCommand): Effect.Effect<Protocol.Result, E1 | StoreError | Malformed> {
    if (command._tag === "Delete" || command.lease === undefined) return propose(command)
    const { ifRevision, key, lease, value } = command
    return Effect.map(
      write(writes ?? direct(target), conditional(key, Txn.put(key, value, { lease }), ifRevision)),
      ({ result, revision }) =>
        result.succeeded
          ? { _tag: "Written", revision }
          : { _tag: "RevisionMismatch", revision: result.results[0]?.revision ?? 0 }
    )
  }
  return { change, read, readStale }
}

/**
 * Returns the key as a string if its length is valid and it is ASCII, so that no UTF-8 decoder is
 * needed.
 */
const asciiKey = (key: Uint8Array): string | undefined => {
  if (key.length === 0 || key.length > keyBytesMax) return undefined
  for (const byte of key) if (byte > 0x7f) return undefined
  return Reflect.apply(String.fromCharCode, undefined, key)
}

const expectWritten = (result: Protocol.Result) =>
  result._tag === "Written" ? Effect.succeed(result) : expecting(result, [])

/** Reads with the consistency that the caller asks for. */
export const readWith = <Q, A, E1, E2>(
  from: {
    readonly read: (query: Q, options: ReadOptions) => Effect.Effect<A, E1>
    readonly readStale: (query: Q, options: StaleOptions) => Effect.Effect<Stale<A>, E2>
  },
  query: Q,
  { consistency, minIndex }: Reading
): Effect.Effect<A, E1 | E2> =>
  consistency === "stale"
    ? Effect.map(from.readStale(query, minIndex === undefined ? {} : { minIndex }), (stale) => stale.answer)
    : from.read(query, consistency === undefined ? {} : { consistency })

/** Access to the store through one client. Each function takes the tags of the expected answers. */
export interface StoreAccess extends Writes<ProposeError> {
  readonly read: <T extends StoreAnswer["_tag"]>(
    query: BasicQuery,
    expected: ReadonlyArray<T>,
    reading?: Reading
  ) => Effect.Effect<Expected<StoreAnswer, T>, ReadError | StoreError | Malformed>
  /** Sets the value of a key. This is much faster than `write` with a put. */
  readonly set: (
    key: Uint8Array,
    value: Uint8Array
  ) => Effect.Effect<{ readonly revision: number }, ProposeError | StoreError | Malformed>
  /** Returns a `read` that fails with `Compacted` unless the cluster is in the given timeline. */
  readonly within: (timeline: string) => Pick<StoreAccess, "read">
  /** Returns the present timeline, or `undefined` if the cluster has none yet. */
  readonly timeline: Effect.Effect<Timeline | undefined, ReadError | Malformed>
}

/**
 * The retries for a request that a new cluster does not understand yet. Its servers agree on the
 * feature level within less than a second.
 */
export const untilReady = Schedule.spaced("50 millis").pipe(Schedule.upTo({ times: 20 }))

export const isNotReady = (error: { readonly _tag: string }): boolean =>
  "reason" in error && error.reason === "Unreadable"

/** Sends a read again while a new cluster has not reached the feature level that the read needs. */
const onceReady = <A, E extends { readonly _tag: string }>(
  read: Effect.Effect<A, E>
): Effect.Effect<A, E | Malformed> =>
  Effect.catchIf(read, isNotReady, () =>
    Effect.retry(read, { while: isNotReady, schedule: untilReady }).pipe(
      Effect.catchIf(isNotReady, () => {
        const message =
          "not applied: the store can read keys only one by one until all members of the cluster have run this version; "
          + "run titan status to see which ones to start or to upgrade"
        return Effect.fail(new Malformed({ message, reason: "TooNew" }))
      })
    ))

export const on = (client: RaftClient["Service"]): StoreAccess => {
  const store = Protocol.store.on(client)
  const timeline = store.read({ _tag: "Timeline" }).pipe(
    Effect.map((answer) => answer._tag === "Timeline" ? answer.timeline : undefined),
    Effect.catchIf(isNotReady, () => Effect.undefined)
  )
  const leases = LeaseTimelines.make(
    store.propose,
    (query) => onceReady(store.read(query)),
    Effect.map(timeline, (present) => present?.id)
  )
  const execute = (command: BasicCommand) => {
    switch (command._tag) {
      case "Write":
      case "WriteAsEtcd":
        return leases.write(command)
      case "GrantLease":
        return leases.grant(command)
      case "RevokeLease":
        return leases.revoke(command)
      case "Compact":
        return store.propose(command)
    }
  }
  const ask = (query: StoreQuery, reading: Reading) => onceReady(readWith(store, query, reading))
  const text = textKeys(client)
  const access: StoreAccess = {
    timeline,
    write: (command, expected) => Effect.flatMap(execute(command), (result) => expecting(result, expected)),
    read: (query, expected, reading = {}) =>
      Effect.flatMap(
        query._tag === "KeepAlive" ? leases.keepAlive(query) : ask(query, reading),
        (given) => expecting(given, expected)
      ),
    set: (key, value) => {
      const ascii = asciiKey(key)
      return ascii === undefined
        ? access.write({ _tag: "Write", operation: { _tag: "Put", key, value } }, ["Done"])
        : Effect.flatMap(text.change({ _tag: "Put", key: ascii, value }), expectWritten)
    },
    within: (id) => ({
      read: (query, expected, reading = {}) =>
        Effect.flatMap(
          ask({ _tag: "InTimeline", timeline: id, query }, reading),
          (given) => expecting(given, expected)
        )
    })
  }
  return access
}
