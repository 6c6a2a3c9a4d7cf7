/**
 * Sends the commands and queries of the coordination store, and turns its failures into errors.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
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
import type { Failure } from "../store/Results.ts"
import * as Protocol from "../v1/Protocol.ts"
import type {
  BasicCommand,
  BasicQuery,
  StoreAnswer,
  StoreCommand,
  StoreQuery,
  StoreResult,
  Timeline
} from "../v2/Messages.ts"
import * as LeaseTimelines from "./LeaseTimelines.ts"
import { Compacted, FutureRevision, KeyNotFound, LeaseExists, LeaseNotFound, type StoreError } from "./StoreErrors.ts"

/** The property of a store that has its `RaftClient`, for the commands of job queues. */
export const connection = Symbol.for("titan/kv/connection")

/** Servers may have added spaces to the message. */
export const malformed = (message: string): Malformed =>
  new Malformed({ message: `not applied: ${message.trimEnd()}`, reason: "Unencodable" })

/** Fails with the first problem, before anything is sent. */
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
 * Returns the answer if it has one of the expected tags, and fails with the store's failure
 * otherwise. The store answers a query about another timeline with its own. Any other answer is a
 * defect.
 */
const expecting = <A extends Tagged, T extends A["_tag"]>(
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
 * Sends each request once, and fails with the errors of its target. Each function takes the tags of
 * the expected answers.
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

/** Sends commands, and takes the tags of the expected results. */
export interface Writes<E> {
  readonly write: <T extends StoreResult["_tag"]>(
    command: BasicCommand,
    expected: ReadonlyArray<T>
  ) => Effect.Effect<Expected<StoreResult, T>, E | StoreError | Malformed>
}

/** Access to the store through one client. Each function takes the tags of the expected answers. */
export interface StoreAccess extends Writes<ProposeError> {
  readonly read: <T extends StoreAnswer["_tag"]>(
    query: BasicQuery,
    expected: ReadonlyArray<T>,
    reading?: Reading
  ) => Effect.Effect<Expected<StoreAnswer, T>, ReadError | StoreError | Malformed>
  /** Returns the same, but its reads fail with `Compacted` in another timeline than this one. */
  readonly within: (timeline: string) => Pick<StoreAccess, "read">
  /** Returns the present timeline, or `undefined` if some members don't know timelines yet. */
  readonly timeline: Effect.Effect<Timeline | undefined, ReadError | Malformed>
}

/** The servers of a new cluster agree on the feature level within less than a second. */
const untilReady = Schedule.spaced("50 millis").pipe(Schedule.upTo({ times: 20 }))

const isNotReady = (error: { readonly _tag: string }): boolean => "reason" in error && error.reason === "Unreadable"

/** Sends a read again while the cluster is too new to understand it. */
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
  const ask = (query: StoreQuery, { consistency, minIndex }: Reading) =>
    onceReady(
      consistency === "stale"
        ? Effect.map(store.readStale(query, minIndex === undefined ? {} : { minIndex }), (stale) => stale.answer)
        : store.read(query, consistency === undefined ? {} : { consistency })
    )
  return {
    timeline,
    write: (command, expected) => Effect.flatMap(execute(command), (result) => expecting(result, expected)),
    read: (query, expected, reading = {}) =>
      Effect.flatMap(
        query._tag === "KeepAlive" ? leases.keepAlive(query) : ask(query, reading),
        (given) => expecting(given, expected)
      ),
    within: (id) => ({
      read: (query, expected, reading = {}) =>
        Effect.flatMap(
          ask({ _tag: "InTimeline", timeline: id, query }, reading),
          (given) => expecting(given, expected)
        )
    })
  }
}
