/**
 * Runs the watches that an etcd client has opened on one stream.
 *
 * Two terms recur. A progress response has no events, and tells the client the revision up to which
 * it has received all events. The compacted revision is the revision of the latest compaction: the
 * store has dropped the changes up to and including it.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Scheduler from "effect/Scheduler"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { randomUUID } from "node:crypto"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import { groupedRequest, type WatchRequest as Subscribed } from "../../../layers/kv/full-path/Messages.ts"
import type { Forbidden, SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import type { Call } from "../Call.ts"
import { type EtcdError, permissionDenied } from "../Errors.ts"
import { progressInterval } from "../Limits.ts"
import * as LocalState from "../LocalState.ts"
import type * as Messages from "../Messages.ts"
import type { Given, TypeOf } from "../Protobuf.ts"
import { emptyRevision, keysOf, toNumber } from "./Operations.ts"
import { type Reached, unavailable, WatchProgress } from "./WatchProgress.ts"
import { keptEvents } from "./WatchStart.ts"
import { type EtcdEvent, inFragments, type Update, WatchUpdates } from "./WatchUpdates.ts"

export type WatchResponse = Given<TypeOf<typeof Messages.WatchResponse>>

/** The id in responses that belong to no watch. */
const noWatch = -1n

/** The values of etcd's enum `FilterType`. */
const withoutPuts = 0
const withoutDeletes = 1

const firstKey = Uint8Array.of(0)

/** Returns the keys to watch. An empty `key` stands for the lowest possible key. */
const watchedKeys = ({ key, rangeEnd }: Messages.WatchCreateRequest): Subscribed["keys"] =>
  keysOf({ key: key.length === 0 ? firstKey : key, rangeEnd })

const isEmpty = ({ from, to }: Subscribed["keys"]): boolean =>
  to !== undefined && to.length > 0 && Buffer.compare(from, to) >= 0

/**
 * Converts etcd's start revision to the store's. Clients of an empty store watch from the revision
 * after `emptyRevision`, which the store would treat as compacted. Starting at 1 instead delivers
 * the same changes.
 */
const toFirstRevision = (startRevision: bigint): number =>
  startRevision === emptyRevision + 1n ? 1 : toNumber(startRevision)

const toSubscribed = (request: Messages.WatchCreateRequest): Subscribed => ({
  keys: watchedKeys(request),
  ...(request.startRevision > 0n ? { from: toFirstRevision(request.startRevision) } : {}),
  ...(request.prevKv ? { previous: true } : {}),
  ...(request.filters.includes(withoutPuts) ? { only: "delete" } : {}),
  ...(request.filters.includes(withoutDeletes) ? { only: "put" } : {})
})

/** Returns true if the watch filters out both puts and deletes, and so gets no events. */
const isSilent = ({ filters }: Messages.WatchCreateRequest): boolean =>
  filters.includes(withoutPuts) && filters.includes(withoutDeletes)

interface Watch extends Reached {
  reached: number
  /** True if this watch has sent a response since the last periodic progress report. */
  isActive: boolean
  readonly id: bigint
  readonly request: Messages.WatchCreateRequest
  readonly updates: WatchUpdates
  /** Done when the client knows whether the watch has started. */
  readonly isAnswered: Deferred.Deferred<void>
  fiber: Fiber.Fiber<unknown> | undefined
  /**
   * If the watch begins at the compacted revision, the events of that revision. The subscription
   * can't deliver them, so they are reconstructed (`WatchStart.ts`) and sent first.
   */
  kept: ReadonlyArray<EtcdEvent>
}

/**
 * Returns true if the watch's start revision is above `revision + 1`. That happens if the client
 * knows a later revision than this server. Reporting `revision` as progress would make the client
 * resume too early. etcd leaves a request for progress unanswered in this case too.
 */
const beginsAfter = ({ request }: Watch, revision: number): boolean =>
  request.startRevision > 0n && toFirstRevision(request.startRevision) > revision + 1

/** Ends the stream if a part of its work fails, so that the client connects again. */
export const endOnFailure =
  (responses: Queue.Enqueue<WatchResponse, EtcdError>) =>
  <A>(work: Effect.Effect<A, EtcdError>): Effect.Effect<A | boolean> =>
    work.pipe(
      Effect.catch((error) => Queue.fail(responses, error)),
      Effect.catchDefect((defect) => Queue.failCause(responses, Cause.die(defect)))
    )

/**
 * The error for a server that hasn't caught up since its start. etcd's error "no leader" doesn't
 * fit here, because it makes Go's client end the watch instead of opening it again.
 */
const notCaughtUp = unavailable({ message: "this server has heard no leader since its start; ask another one" })

/** The cancel reason of a watch that lacks permission. Go's client expects exactly this text. */
const deniedReason = `rpc error: code = PermissionDenied desc = ${permissionDenied().message}`

const atOnce = { startImmediately: true }

export class WatchSession {
  readonly #call: Call
  readonly #responses: Queue.Enqueue<WatchResponse, EtcdError>
  readonly #scope: Scope.Scope
  readonly #watches = new Map<bigint, Watch>()
  #nextId = 0n
  /** A revision that this server's store has reached. -1 until the store has answered. */
  #stored = -1
  readonly #group = randomUUID()
  readonly #progress: WatchProgress
  /** Open while the client waits for the progress of all watches. */
  readonly #isProgressAsked = Latch.makeUnsafe()

  /** The watches run in `scope`. */
  constructor(call: Call, responses: Queue.Enqueue<WatchResponse, EtcdError>, scope: Scope.Scope) {
    this.#call = { ...call, caughtUp: Effect.mapError(call.caughtUp, () => notCaughtUp) }
    this.#responses = responses
    this.#scope = scope
    this.#progress = new WatchProgress(call.node, this.#group, () => this.#watches.values())
  }

  /** Handles one request. The next one must wait, because clients expect answers in order. */
  accept(request: TypeOf<typeof Messages.WatchRequest>["requestUnion"]): Effect.Effect<void, EtcdError> {
    switch (request.case) {
      case "createRequest":
        return request.value === undefined ? Effect.void : this.#create(request.value)
      case "cancelRequest":
        return request.value === undefined ? Effect.void : this.#cancel(request.value.watchId)
      case "progressRequest":
        return Effect.sync(() => this.#isProgressAsked.openUnsafe())
      case undefined:
        return Effect.void
    }
  }

  /**
   * Answers the client's requests for the progress of all watches. One answer covers all requests
   * that are pending. Also sends the current revision to idle watches from time to time, if they
   * have set `progress_notify`.
   */
  get tellProgress(): Effect.Effect<never, EtcdError> {
    return Effect.forever(Effect.gen({ self: this }, function*() {
      const isAsked = Option.isSome(yield* Effect.timeoutOption(this.#isProgressAsked.await, progressInterval))
      this.#isProgressAsked.closeUnsafe()
      const idle = [...this.#watches.values()].filter(({ isActive, request }) => request.progressNotify && !isActive)
      for (const watch of this.#watches.values()) watch.isActive = false
      if (!isAsked && idle.length === 0) return
      // Catch up with the leader, because the reported revision must include the client's earlier
      // writes, even those made through another server.
      if (isAsked) yield* this.#call.catchUp
      const revision = yield* this.#progress.find
      if (isAsked && [...this.#watches.values()].some((watch) => beginsAfter(watch, revision))) return
      if (isAsked) return yield* this.#send(revision, { watchId: noWatch })
      for (const watch of idle) {
        if (watch.isActive || !this.#watches.has(watch.id) || beginsAfter(watch, revision)) continue
        yield* this.#send(revision, { watchId: watch.id })
      }
    })).pipe(
      // Don't yield to other fibers between finding a revision and queueing its response. Otherwise
      // a later event could be sent first, and the client would be told an outdated revision.
      Effect.provideService(Scheduler.PreventSchedulerYield, true)
    )
  }

  /** The state of this server's store. */
  get #described(): Effect.Effect<{ readonly revision: number; readonly compactedRevision: number }, EtcdError> {
    const store = StoreAccess.direct(this.#call.node)
    return LocalState.readTold(this.#call, (options) => store.readStale({ _tag: "Describe" }, ["Description"], options))
  }

  #send(revision: number, response: WatchResponse): Effect.Effect<void> {
    return Effect.asVoid(Queue.offer(this.#responses, { header: this.#call.header(revision), ...response }))
  }

  #respond(response: WatchResponse): Effect.Effect<void, EtcdError> {
    return Effect.flatMap(this.#described, ({ revision }) => this.#send(revision, response))
  }

  #refuse(cancelReason: string): Effect.Effect<void, EtcdError> {
    return this.#respond({ watchId: noWatch, created: true, canceled: true, cancelReason })
  }

  #newId(): bigint {
    while (this.#watches.has(this.#nextId)) this.#nextId++
    return this.#nextId++
  }

  #create(request: Messages.WatchCreateRequest): Effect.Effect<void, EtcdError> {
    const subscribed = toSubscribed(request)
    if (!this.#call.mayRead(subscribed.keys)) return this.#refuse(deniedReason)
    if (isEmpty(subscribed.keys)) return this.#refuse("mvcc: watcher range is empty")
    if (this.#watches.has(request.watchId) && request.watchId !== 0n) {
      return this.#refuse("mvcc: duplicate watch ID provided on the WatchStream")
    }
    const watch: Watch = {
      id: request.watchId === 0n ? this.#newId() : request.watchId,
      request,
      updates: new WatchUpdates(request.fragment),
      isAnswered: Deferred.makeUnsafe(),
      fiber: undefined,
      kept: [],
      reached: -1,
      isActive: false
    }
    this.#watches.set(watch.id, watch)
    const { from } = subscribed
    if (from === undefined) return Effect.flatMap(this.#untilTold(), () => this.#subscribe(watch, subscribed))
    return Effect.flatMap(Effect.andThen(this.#call.caughtUp, keptEvents(this.#call.node, subscribed)), (kept) => {
      if (!isSilent(request)) watch.kept = kept ?? []
      return this.#subscribe(watch, kept === undefined ? subscribed : { ...subscribed, from: from + 1 })
    })
  }

  /**
   * Waits until the store has reached every revision that this server has sent in a response. A
   * watch of new changes must not begin before a write that the client has made through this
   * server.
   */
  #untilTold(): Effect.Effect<void, EtcdError> {
    if (this.#stored >= this.#call.told()) return Effect.void
    return Effect.map(this.#described, ({ revision }) => void (this.#stored = revision))
  }

  /** Starts a watch, and waits until the client has the answer. */
  #subscribe(watch: Watch, subscribed: Subscribed): Effect.Effect<void> {
    const request = groupedRequest.encode({ group: this.#group, watch: subscribed })
    const forked = Effect.forkIn(this.#follow(watch, this.#call.node.subscribe(request)), this.#scope, atOnce)
    return Effect.flatMap(forked, (fiber) => {
      watch.fiber = fiber
      return Deferred.await(watch.isAnswered)
    })
  }

  /**
   * Delivers the messages of a watch. Keep this effect small, and let its closures capture little.
   * They stay in memory for as long as the watch is idle, and garbage collection is the largest
   * cost of a new watch.
   */
  #follow(watch: Watch, messages: Stream.Stream<Uint8Array, SubscriptionFailed | Forbidden>): Effect.Effect<unknown> {
    const delivered = Stream.runForEach(messages, (message) => this.#deliver(watch, message))
    return Effect.onExit(
      Effect.catchCause(delivered, (cause) => this.#onFailure(watch, cause)),
      () => {
        this.#progress.onReached(watch, true)
        return Deferred.succeed(watch.isAnswered, undefined)
      }
    )
  }

  #onFailure(watch: Watch, cause: Cause.Cause<EtcdError | SubscriptionFailed | Forbidden>): Effect.Effect<unknown> {
    return Effect.failCause(cause).pipe(
      Effect.catchTags({
        SubscriptionFailed: (error) => this.#fail(watch, error),
        Forbidden: () => Effect.fail(permissionDenied())
      }),
      endOnFailure(this.#responses)
    )
  }

  #cancel(id: bigint): Effect.Effect<void, EtcdError> {
    const watch = this.#watches.get(id)
    if (watch === undefined) return Effect.void
    this.#watches.delete(id)
    const ended = watch.fiber === undefined ? Effect.void : Fiber.interrupt(watch.fiber)
    return Effect.andThen(ended, this.#respond({ watchId: id, canceled: true }))
  }

  #deliver(watch: Watch, message: Uint8Array): Effect.Effect<void, EtcdError> {
    const updates = watch.updates.take(message)
    return Effect.andThen(
      Effect.forEach(updates, (update) => this.#update(watch, update), { discard: true }),
      Effect.sync(() => {
        watch.reached = watch.updates.reached
        this.#progress.onReached(watch)
      })
    )
  }

  #update(watch: Watch, update: Update): Effect.Effect<void, EtcdError> {
    const { id, request } = watch
    switch (update._tag) {
      case "Started":
        return this.#started(watch, request.startRevision > 0n ? undefined : update.revision)
      case "Events": {
        const { events, isFragment, revision } = update
        if (isSilent(request)) return Effect.void
        watch.isActive = true
        this.#progress.onEvent(revision)
        return this.#send(revision, { watchId: id, events, fragment: isFragment })
      }
      case "Progress":
        // Send no progress for a single watch while the progress of all watches is being
        // determined, because that answer covers this watch too.
        if (this.#progress.isAsked || !request.progressNotify) return Effect.void
        watch.isActive = true
        return this.#send(update.revision, { watchId: id })
      case "Compacted": {
        // `compactRevision` tells the client from which revision to watch again. Normally that is
        // the compacted revision itself, whose events can be reconstructed (`WatchStart.ts`). There
        // are two exceptions: this watch has already failed to start there, or a restore from a
        // backup has skipped revisions. The client must then begin after `update.revision`, the
        // last revision whose changes are missing.
        const ended = Effect.flatMap(this.#described, ({ compactedRevision, revision }) => {
          const canBegin = update.revision === compactedRevision && request.startRevision !== BigInt(compactedRevision)
          const first = canBegin ? compactedRevision : update.revision + 1
          // Remove the watch only when its cancellation is sent. While it is in `#watches`, it
          // holds back progress responses. A progress response before the cancellation would hide
          // from the client that changes were lost.
          this.#watches.delete(id)
          return this.#send(revision, { watchId: id, canceled: true, compactRevision: BigInt(first) })
        })
        return watch.updates.reached < 0 ? Effect.andThen(this.#started(watch, undefined), ended) : ended
      }
    }
  }

  #started(watch: Watch, revision: number | undefined): Effect.Effect<void, EtcdError> {
    const { id, isAnswered, kept, request } = watch
    watch.kept = []
    const created: WatchResponse = { watchId: id, created: true }
    const answered = revision === undefined ? this.#respond(created) : this.#send(revision, created)
    const parts = request.fragment || kept.length === 0 ? inFragments(kept) : [kept]
    const first = Effect.forEach(
      parts,
      (events, i) => this.#send(Number(request.startRevision), { watchId: id, events, fragment: i < parts.length - 1 })
    )
    return Effect.andThen(answered, Effect.andThen(first, Deferred.succeed(isAnswered, undefined)))
  }

  #fail(watch: Watch, error: SubscriptionFailed): Effect.Effect<void, EtcdError> {
    const hasStarted = watch.updates.reached >= 0
    const { message, reason } = error
    if (hasStarted || reason === "Unavailable" || reason === "Interrupted") {
      return Effect.fail(unavailable(error))
    }
    this.#watches.delete(watch.id)
    return this.#refuse(`etcdserver: ${message}`)
  }
}
