/** A program's access to one queue: its keys, the leader's clock, and the sending of commands. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { toEntry } from "../../../layers/kv/client/KeyRange.ts"
import { isTooNew } from "../../../layers/kv/client/LeaseTimelines.ts"
import { connection, direct, expecting, malformed } from "../../../layers/kv/client/StoreAccess.ts"
import { byteKey } from "../../../layers/kv/client/StoreArguments.ts"
import * as Txn from "../../../layers/kv/client/Txn.ts"
import type { StoreQuery } from "../../../layers/kv/full-path/Messages.ts"
import type * as KeyValueClient from "../../../layers/kv/KeyValueClient.ts"
import { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import * as RaftClient from "../../../services/RaftClient.ts"
import { Malformed } from "../../../services/StateMachine.ts"
import * as TestHooks from "../../../services/time/TestHooks.ts"
import { firstLevel } from "../../../support/Features.ts"
import { type CommandWithJobs, deliveries, deliveryRequest, protocol } from "../model/JobCodecs.ts"
import {
  type Action,
  type Bulk,
  type BulkResult,
  type Delivery,
  isExplanation,
  isStuck,
  type JobPlace,
  levelOf,
  type NewJob
} from "../model/JobCommands.ts"
import { decodeResult, type ResultOf } from "../model/JobResults.ts"
import { keysOf, placeAfter, type QueueKeys } from "../model/QueueKeys.ts"
import { decodeHeader } from "../model/QueueRecords.ts"
import { Moves } from "../model/rules/JobMoves.ts"
import { withoutStuck } from "../model/StuckJobs.ts"
import type { LeaderClock } from "./LeaderClock.ts"
import * as Fallback from "./legacy/OldServerFallback.ts"
import { type ServerLevel, serverLevelOf } from "./ServerLevel.ts"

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
    put: (key: string, value: string | Uint8Array) => void operations.push(Txn.put(key, value)),
    delete: (key: string) => void operations.push(Txn.delete(key))
  }
  const moves = new Moves(writer, keys, revision, TestHooks.of(store).serial())
  move(moves)
  // Workers of earlier versions wake only when their keys below `idle` are deleted.
  return moves.waiting === 0 ? operations : [...operations, Txn.delete({ prefix: keys.idle })]
}

/** Returns true if the store or a quota is full. */
export const isFull = (error: RequestError): boolean => error._tag === "DiskFull" && error.isStoreFull === true

/**
 * Returns true if a command was refused because it is too large, or the store or a quota is full.
 */
export const isRefused = (error: RequestError): boolean => error._tag === "TooLarge" || isFull(error)

/**
 * Returns true if the error may mean that the servers are too old for a command. If the client's
 * token has limited rights, old servers refuse an unknown command as `Unauthorized`.
 */
const lacksLevel = (error: RequestError): boolean => isTooNew(error) || error._tag === "Unauthorized"

const clientOf = (store: KeyValueClient.Service): RaftClient.RaftClient["Service"] | undefined =>
  Reflect.get(store, connection)

/**
 * Runs a query that looks up a job's key. Returns the entry, and the revision of the read. Returns
 * `undefined` if there is no such key, or if the servers are too old for the query.
 */
export const findKey = (store: KeyValueClient.Service, query: StoreQuery & { readonly _tag: "FindJob" | "JobEnd" }) =>
  Effect.gen(function*() {
    const client = clientOf(store)
    if (client === undefined) return undefined
    const { result, revision } = yield* direct(client).read(query, ["Done"])
    const [item] = result._tag === "Got" ? result.items : []
    return item && { entry: toEntry(item), at: revision }
  }).pipe(Effect.catchIf(isTooNew, () => Effect.undefined))

/** After the servers refuse a command as too new, the client waits this long to try them again. */
export const upgradeMs = 5000

/**
 * Commands that test whether the servers have a feature level. Each changes nothing, and servers
 * below its level refuse it.
 */
const probes = {
  [firstLevel.bulkChanges]: (queue: QueueClient) =>
    queue.sendBulk({ state: "failed", isRetry: false, addedUpTo: 0, placedUpTo: 0 }),
  [firstLevel.cancellation]: (queue: QueueClient) => queue.sendCancel({ place: "", revision: 0 })
}

export class QueueClient {
  readonly store: KeyValueClient.Service
  readonly clock: LeaderClock
  readonly keys: QueueKeys
  readonly #commands: ReturnType<typeof commandsOf>
  readonly #serverLevel: ServerLevel
  readonly #inOrder = Semaphore.makeUnsafe(1)
  /**
   * Counts the commands that this program has tried to execute itself, as transactions, because the
   * servers are too old to execute them.
   */
  fallbacks = 0
  /**
   * After the servers have refused the details of an error, the client sends none until this time.
   */
  #unexplainedUntilMs = -Infinity

  constructor(store: KeyValueClient.Service, clock: LeaderClock, keys: QueueKeys) {
    this.store = store
    this.clock = clock
    this.keys = keys
    this.#commands = commandsOf(store)
    this.#serverLevel = serverLevelOf(store)
  }

  /** True while this program executes commands itself, because the servers can't. */
  get isFallingBack(): boolean {
    return this.#commands === undefined || this.#serverLevel.fallbackUntilMs !== undefined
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

  /**
   * Sends a command to the servers. If their feature level is too low for it, falls back to
   * executing it in this client (`OldServerFallback.ts`).
   */
  send<A extends Action>(action: A): Effect.Effect<ResultOf<A>, RequestError> {
    const executed = action._tag === "Work" ? this.#executeWork(action) : this.#execute(action)
    return Effect.map(executed, (flags) => decodeResult(action, flags) as ResultOf<A>)
  }

  #toCommand(action: Action, nowMs: number) {
    return { _tag: "Jobs", queue: this.keys.name, timeMs: Math.max(0, Math.ceil(nowMs)), action } as const
  }

  /**
   * Sends a worker's `Work` command, which reports how attempts have ended. If the servers are too
   * old or the store is full, it sends a simpler report: stuck jobs (whose history doesn't match
   * the handler) are reported as delayed, and the details of errors are left out.
   */
  #executeWork(work: Extract<Action, { readonly _tag: "Work" }>): Effect.Effect<ReadonlyArray<boolean>, RequestError> {
    const { ends } = work
    if (ends.some(isStuck)) {
      return Effect.flatMap(this.clock.nowMs, (nowMs) => {
        const delay = () => this.#executeWork({ ...work, ends: ends.map((end) => withoutStuck(end, nowMs)) })
        if (this.#commands === undefined) return delay()
        const sent = Effect.map(this.#commands(this.#toCommand(work, nowMs), ["Jobs"]), ({ flags }) => flags)
        return Effect.catchIf(sent, (error) => lacksLevel(error) || isRefused(error), delay)
      })
    }
    return ends.some(isExplanation)
      ? this.#executeExplained(work, this.#execute({ ...work, ends: ends.filter((end) => !isExplanation(end)) }))
      : this.#execute(work)
  }

  /**
   * Reports ended attempts together with the details of their errors. If the store is full, or the
   * servers are below feature level 4, it runs `without` instead, which leaves the details out.
   */
  #executeExplained(action: Action, without: Effect.Effect<ReadonlyArray<boolean>, RequestError>) {
    const { clock } = this
    const commands = this.#commands
    if (commands === undefined || clock.elapsedMs < this.#unexplainedUntilMs) return without
    const sent = Effect.flatMap(clock.nowMs, (nowMs) => commands(this.#toCommand(action, nowMs), ["Jobs"]))
    return Effect.catch(Effect.map(sent, ({ flags }) => flags), (error) => {
      if (lacksLevel(error)) this.#unexplainedUntilMs = clock.elapsedMs + upgradeMs
      return lacksLevel(error) || isRefused(error) ? without : Effect.fail(error)
    })
  }

  #execute(action: Action): Effect.Effect<ReadonlyArray<boolean>, RequestError> {
    const { clock, keys, store } = this
    return Effect.flatMap(clock.nowMs, (nowMs) => {
      const command = this.#toCommand(action, nowMs)
      const here = () =>
        this.#inOrder.withPermit(
          Effect.ensuring(Fallback.execute(store, keys, command), Effect.sync(() => this.fallbacks++))
        )
      // After the servers refused a command as too new, execute commands in this client for a
      // while, without trying the servers. Flows and steps are always sent, because only servers
      // can execute them.
      const isTooSoon = clock.elapsedMs < (this.#serverLevel.fallbackUntilMs ?? -Infinity)
        && action._tag !== "Flow" && levelOf(action) <= firstLevel.queueCommands
      if (this.#commands === undefined || isTooSoon) return here()
      const sent = Effect.map(this.#commands(command, ["Jobs"]), ({ flags }) => {
        this.#serverLevel.fallbackUntilMs = undefined
        return flags
      })
      return Effect.catchIf(sent, isTooNew, () => {
        this.#serverLevel.fallbackUntilMs = clock.elapsedMs + upgradeMs
        return here()
      })
    })
  }

  /** Lets the servers retry or remove many jobs. Returns `undefined` below feature level 4. */
  sendBulk(bulk: Bulk): Effect.Effect<BulkResult | undefined, RequestError> {
    return this.#sendIfKnown({ _tag: "Bulk", ...bulk }, 0)
  }

  /** Lets the servers cancel a job. Returns `undefined` below feature level 5. */
  sendCancel(cancellation: JobPlace): Effect.Effect<BulkResult | undefined, RequestError> {
    return Effect.flatMap(this.clock.nowMs, (nowMs) => this.#sendIfKnown({ _tag: "Cancel", ...cancellation }, nowMs))
  }

  sendRestart(place: JobPlace): Effect.Effect<BulkResult, RequestError> {
    return this.clock.nowMs.pipe(
      Effect.flatMap((nowMs) => this.#sendIfKnown({ _tag: "Restart", ...place }, nowMs)),
      Effect.flatMap((result) => result ? Effect.succeed(result) : this.#tooNew("restarts", firstLevel.restarts))
    )
  }

  #sendIfKnown(action: Action, nowMs: number): Effect.Effect<BulkResult | undefined, RequestError> {
    const command = this.#toCommand(action, nowMs)
    return Effect.catchIf(
      this.#commands?.(command, ["ChangedJobs"]) ?? Effect.undefined,
      lacksLevel,
      () => Effect.undefined
    )
  }

  /**
   * Fails if the servers are below the feature level `level`. Such servers would ignore the feature
   * or leave its keys behind. `what` names the feature in the error message.
   */
  requireLevel(level: keyof typeof probes, what: string): Effect.Effect<void, RequestError> {
    const known = this.#serverLevel
    if (known.atLeast >= level) return Effect.void
    return Effect.flatMap(probes[level](this), (result) => {
      if (result === undefined) return this.#tooNew(what, level)
      known.atLeast = Math.max(known.atLeast, level)
      return Effect.void
    })
  }

  #tooNew(what: string, level: number): Effect.Effect<never, RequestError> {
    const advice = "upgrade all servers of the cluster, and try again"
    const message = `not applied: ${what} need feature level ${level}; ${advice}`
    // Old servers refuse an unknown command as `Unauthorized`, but the token may also really lack
    // the right. To tell these cases apart, add an empty list of jobs: old servers accept that,
    // unless the token lacks the right.
    return Effect.flatMap(this.add([]), () => new Malformed({ message, reason: "TooNew" }))
  }

  /**
   * Sends a message or a debounced job. Returns the id of the job, if that exists, and whether the
   * message or job is new.
   */
  readonly sendAbout = Effect.fnUntraced(
    function*(this: QueueClient, action: Action & { _tag: "Send" | "SendWithKey" | "Debounce" }) {
      if (action._tag === "SendWithKey") yield* this.requireLevel(firstLevel.messageQueues, "messages with a key")
      else if (action._tag === "Send") yield* this.requireLevel(firstLevel.messages, "messages")
      else yield* this.requireLevel(firstLevel.debouncedJobs, "debounced jobs")
      const command = this.#toCommand(action, yield* this.clock.nowMs)
      const result: BulkResult | undefined = yield* this.#commands?.(command, ["ChangedJobs"]) ?? Effect.undefined
      return { id: result?.last, isNew: result?.count === 1 }
    }
  )

  /**
   * Subscribes to the leader's deliveries of jobs to a worker. Servers below feature level 3 refuse
   * the subscription.
   */
  deliveries(worker: string): Stream.Stream<Delivery, SubscriptionFailed> {
    const client = clientOf(this.store)
    if (client === undefined) {
      return Stream.fail(new SubscriptionFailed({ reason: "Refused", message: "no connection" }))
    }
    const request = deliveryRequest.encode({ queue: this.keys.name, worker })
    return Stream.map(RaftClient.subscribe(client, request, { atLeader: true }), (message) => {
      this.#serverLevel.fallbackUntilMs = undefined
      return deliveries.decode(message)
    })
  }
}

const commandsOf = (store: KeyValueClient.Service) => {
  const client = clientOf(store)
  if (client === undefined) return undefined
  const { propose } = protocol.on(client)
  return <T extends "Jobs" | "ChangedJobs">(command: CommandWithJobs, expected: ReadonlyArray<T>) =>
    Effect.flatMap(propose(command), (result) => expecting(result, expected))
}
