/** A program's access to one queue: its keys, the leader's clock, and the sending of commands. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { toEntry } from "../../../layers/kv/client/KeyRange.ts"
import { connection, direct, expecting, malformed } from "../../../layers/kv/client/StoreAccess.ts"
import { byteKey } from "../../../layers/kv/client/StoreArguments.ts"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import type { StoreQuery, StoreResult } from "../../../layers/kv/full-path/Messages.ts"
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import type { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import * as RaftClient from "../../../services/RaftClient.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { deliveries, deliveryRequest, protocol } from "../model/JobCodecs.ts"
import {
  type Action,
  type Bulk,
  type BulkResult,
  type Delivery,
  isExplanation,
  isStuck,
  type JobPlace,
  type NewJob
} from "../model/JobCommands.ts"
import { decodeResult, type ResultOf } from "../model/JobResults.ts"
import { keysOf, placeAfter, type QueueKeys } from "../model/QueueKeys.ts"
import { decodeHeader } from "../model/QueueRecords.ts"
import { Moves } from "../model/rules/JobMoves.ts"
import { withoutStuck } from "../model/StuckJobs.ts"
import type { LeaderClock } from "./LeaderClock.ts"

/**
 * The errors of a request to the store.
 *
 * @category errors
 * @since 0.5.0
 */
export type RequestError = KeyValueClient.WriteError | KeyValueClient.RangeError

/** Returns the keys of a queue, or the problem with its name. */
export const makeKeys = (name: string): Effect.Effect<QueueKeys, Malformed> => {
  if (typeof name !== "string") return Effect.fail(malformed("the name of a queue must be a string"))
  if (name === "") return Effect.fail(malformed("the name of a queue must not be empty"))
  const keys = keysOf(name)
  // Check the key of a sample job instead of the bare name, because that key is longer: it also has
  // the job's position in the queue and its id.
  const problem = byteKey(keys.waitingAt(placeAfter(0, 0), "-"))
  return problem === undefined
    ? Effect.succeed(keys)
    : Effect.fail(malformed(`the name of the queue can't be part of a key: ${problem}`))
}

/** Runs operations without conditions. If they only read, this adds nothing to the log. */
export const run = <const Ops extends ReadonlyArray<Txn.Operation<unknown>>>(
  store: KeyValueClient.Service,
  ...operations: Ops
) =>
  // Without conditions, a transaction always succeeds.
  Effect.map(store.txn(Txn.all(...operations)), ({ results, revision }) => ({
    results: results as Txn.Results<Ops>,
    revision
  }))

/** Like `run`, for operations that only read. Its type leaves out the errors of writes. */
export const readAll = run as <const Ops extends ReadonlyArray<Txn.Operation<unknown>>>(
  store: KeyValueClient.Service,
  ...operations: Ops
) => Effect.Effect<{ readonly results: Txn.Results<Ops>; readonly revision: number }, KeyValueClient.RangeError>

/** Counts the keys below a prefix. */
export const count = (prefix: string) => Txn.range({ prefix }, { countOnly: true })

export const countKey = (key: string) => Txn.range({ key }, { countOnly: true })

/** Returns the present revision of the store. */
export const revisionNow = (store: KeyValueClient.Service, keys: QueueKeys) =>
  Effect.map(store.range({ key: keys.paused }), ({ revision }) => revision)

/**
 * Returns the changes that `move` makes as the operations of a transaction. Jobs that it puts into
 * the queue wait behind those that were added up to `revision`.
 */
export const operationsOf = (
  { keys, store }: Pick<QueueClient, "keys" | "store">,
  revision: number,
  move: (moves: Moves) => void
) => {
  const operations: Array<Txn.Operation<unknown>> = []
  const writer = {
    // Use the first rules, so that a job which has crashed its worker gets an ordinary place again.
    level: 0,
    put: (key: string, value: string | Uint8Array) => void operations.push(Txn.put(key, value)),
    delete: (key: string) => void operations.push(Txn.delete(key))
  }
  move(new Moves(writer, keys, revision, TestHooks.of(store).serial()))
  return operations
}

/** Returns true if the store or a quota is full. */
export const isFull = (error: RequestError): boolean => error._tag === "DiskFull" && error.isStoreFull === true

/**
 * Returns true if a command was refused because it is too large, or the store or a quota is full.
 */
export const isRefused = (error: RequestError): boolean => error._tag === "TooLarge" || isFull(error)

/**
 * Returns the connection behind a store. Queues need it, because the store's own methods can't send
 * their commands.
 */
const connectionOf = (
  store: KeyValueClient.Service
): Effect.Effect<RaftClient.RaftClient["Service"], Malformed> => {
  const client: RaftClient.RaftClient["Service"] | undefined = Reflect.get(store, connection)
  return client === undefined
    ? Effect.fail(malformed(
      "a queue needs a store from KeyValueClient.make or KeyValueClient.layer; "
        + "to replace some of its methods, copy the others with { ...store }"
    ))
    : Effect.succeed(client)
}

/**
 * Runs a query that looks up a job's key. Returns the entry, and the revision of the read. Returns
 * `undefined` if there is no such key.
 */
export const findKey = (store: KeyValueClient.Service, query: StoreQuery & { readonly _tag: "FindJob" | "JobEnd" }) =>
  Effect.gen(function*() {
    const { result, revision } = yield* direct(yield* connectionOf(store)).read(query, ["Done"])
    const [item] = result._tag === "Got" ? result.items : []
    return item && { entry: toEntry(item), at: revision }
  })

const commandsOn = (client: RaftClient.RaftClient["Service"]) => protocol.on(client)

type ReplyTag = "Jobs" | "ChangedJobs"
type Reply<T extends ReplyTag> = Extract<StoreResult, { readonly _tag: T }>

export class QueueClient {
  readonly store: KeyValueClient.Service
  readonly clock: LeaderClock
  readonly keys: QueueKeys
  readonly #connection: RaftClient.RaftClient["Service"]
  readonly #commands: ReturnType<typeof commandsOn>

  private constructor(
    store: KeyValueClient.Service,
    client: RaftClient.RaftClient["Service"],
    clock: LeaderClock,
    keys: QueueKeys
  ) {
    this.store = store
    this.clock = clock
    this.keys = keys
    this.#connection = client
    this.#commands = commandsOn(client)
  }

  /** Fails if the name is invalid, or if the store has no connection. */
  static make(store: KeyValueClient.Service, clock: LeaderClock, name: string): Effect.Effect<QueueClient, Malformed> {
    return Effect.zipWith(connectionOf(store), makeKeys(name), (client, keys) => new this(store, client, clock, keys))
  }

  /** Returns true if the queue has a job or a record with each of these ids. */
  hasAll(ids: ReadonlyArray<string>): Effect.Effect<boolean, RequestError> {
    const isMissing = (id: string) => {
      const found = readAll(this.store, countKey(this.keys.job(id)), countKey(this.keys.endOf(id)))
      return Effect.map(found, ({ results }) => results.every(({ count }) => count === 0))
    }
    // Check the last id first, because it is the most likely to be new, which ends the search.
    return Effect.map(Effect.findFirst(ids.toReversed(), isMissing), Option.isNone)
  }

  /**
   * Adds jobs, and returns which of them are new. If all their ids exist already, the call succeeds
   * even when the store is full.
   */
  add(jobs: ReadonlyArray<NewJob>): Effect.Effect<ReadonlyArray<boolean>, RequestError> {
    const added = Effect.map(this.send({ _tag: "Add", jobs }), ({ areNew }) => areNew)
    return Effect.catchIf(added, isFull, (error) => {
      const mayExist = jobs.every(({ replaces, ticket }) => replaces !== true && decodeHeader(ticket).isCustomId)
      const exist = mayExist ? this.hasAll(jobs.map(({ id }) => id)) : Effect.succeed(false)
      return Effect.flatMap(exist, (all) => all ? Effect.succeed(jobs.map(() => false)) : Effect.fail(error))
    })
  }

  /** Sends a command to the servers. */
  send<A extends Action>(action: A): Effect.Effect<ResultOf<A>, RequestError> {
    const sent = action._tag === "Work" ? this.#sendWork(action) : this.#propose(action, "Jobs")
    return Effect.map(sent, ({ flags }) => decodeResult(action, flags) as ResultOf<A>)
  }

  #proposeAt<T extends ReplyTag>(nowMs: number, action: Action, expected: T): Effect.Effect<Reply<T>, RequestError> {
    const command = { _tag: "Jobs", queue: this.keys.name, timeMs: Math.max(0, Math.ceil(nowMs)), action } as const
    return Effect.flatMap(this.#commands.propose(command), (result) => expecting(result, [expected]))
  }

  #propose<T extends ReplyTag>(action: Action, expected: T): Effect.Effect<Reply<T>, RequestError> {
    return Effect.flatMap(this.clock.nowMs, (nowMs) => this.#proposeAt(nowMs, action, expected))
  }

  /**
   * Sends a worker's `Work` command, which reports how attempts have ended. If the store is full,
   * it sends a smaller report: stuck jobs (whose history doesn't match the handler) are reported as
   * delayed, and the details of errors are left out.
   */
  #sendWork(work: Extract<Action, { readonly _tag: "Work" }>): Effect.Effect<Reply<"Jobs">, RequestError> {
    const { ends } = work
    const sent = this.#propose(work, "Jobs")
    if (ends.some(isStuck)) {
      const asDelayed = (nowMs: number) =>
        this.#sendWork({ ...work, ends: ends.map((end) => withoutStuck(end, nowMs)) })
      return Effect.catchIf(sent, isRefused, () => Effect.flatMap(this.clock.nowMs, asDelayed))
    }
    if (!ends.some(isExplanation)) return sent
    return Effect.catchIf(
      sent,
      isRefused,
      () => this.#sendWork({ ...work, ends: ends.filter((end) => !isExplanation(end)) })
    )
  }

  /** Lets the servers retry or remove many jobs. */
  sendBulk(bulk: Bulk): Effect.Effect<BulkResult, RequestError> {
    return this.#proposeAt(0, { _tag: "Bulk", ...bulk }, "ChangedJobs")
  }

  sendCancel(place: JobPlace): Effect.Effect<BulkResult, RequestError> {
    return this.#propose({ _tag: "Cancel", ...place }, "ChangedJobs")
  }

  sendRestart(place: JobPlace): Effect.Effect<BulkResult, RequestError> {
    return this.#propose({ _tag: "Restart", ...place }, "ChangedJobs")
  }

  /**
   * Sends a message or a debounced job. Returns the id of the job, if that exists, and whether the
   * message or job is new.
   */
  sendAbout(
    action: Action & { _tag: "Send" | "SendWithKey" | "Debounce" }
  ): Effect.Effect<{ readonly id: string | undefined; readonly isNew: boolean }, RequestError> {
    return Effect.map(this.#propose(action, "ChangedJobs"), ({ count, last }) => ({ id: last, isNew: count === 1 }))
  }

  /** Subscribes to the leader's deliveries of jobs to a worker. */
  deliveries(worker: string): Stream.Stream<Delivery, SubscriptionFailed> {
    const request = deliveryRequest.encode({ queue: this.keys.name, worker })
    const messages = RaftClient.subscribe(this.#connection, request, { atLeader: true })
    return Stream.map(messages, (message) => deliveries.decode(message))
  }
}
