/**
 * Watches keys from any server, and goes on at another server after a failure. Each change arrives
 * exactly once, in order.
 */
import * as Effect from "effect/Effect"
import type * as Pull from "effect/Pull"
import * as Stream from "effect/Stream"
import type { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import * as RaftClient from "../../../services/RaftClient.ts"
import { follow, isInterruption } from "../../../services/retries/Follow.ts"
import { waitWarning } from "../../../services/retries/Retry.ts"
import type { Malformed } from "../../../services/StateMachine.ts"
import * as Keepable from "../../../support/Keepable.ts"
import { store } from "../fast-path/Protocol.ts"
import { valuesOfMax, type WatchRequest, watchRequest } from "../full-path/Messages.ts"
import { positionAfter, startAfter } from "../full-path/ResumePosition.ts"
import * as WatchFrames from "../full-path/WatchFrames.ts"
import { decodeKey, encodeKey, type Entry, type KeyRange, toEntry, toKeys } from "./KeyRange.ts"
import { readable } from "./ReadableValue.ts"
import { malformed } from "./StoreAccess.ts"
import * as Arguments from "./StoreArguments.ts"
import { Compacted } from "./StoreErrors.ts"

/**
 * One change of one key.
 *
 * **Details**
 *
 * To resume after this change, pass its `position` as the option `after` of a new watch. That works
 * at any server, and also after a restart of your program. Changes of one revision belong together:
 * a watch that resumes in the middle of them delivers the whole revision again.
 *
 * @category models
 * @since 0.2.0
 */
export type Change = Put | Delete

/**
 * A key was created or changed. The fields of `Entry` are those after the change.
 *
 * @category models
 * @since 0.2.0
 */
export interface Put extends Entry {
  readonly type: "put"
  /** The key before the change, if the watch asked for it and the key existed. */
  readonly previous: Entry | undefined
  readonly position: string
}

/**
 * A key was deleted, by a client or because its lease has ended.
 *
 * @category models
 * @since 0.2.0
 */
export interface Delete {
  readonly type: "delete"
  readonly key: string
  readonly keyBytes: Uint8Array
  readonly revision: number
  readonly previous: Entry | undefined
  readonly position: string
}

/**
 * All changes of one revision. If `changes` is empty, this only reports progress: the watch has
 * reached this revision, and none of its keys has changed since the previous element of the stream.
 *
 * **Details**
 *
 * A revision that is too large for one message arrives in several parts. In all parts but the last,
 * `position` lies before the revision, so a watch that resumes from there delivers the whole
 * revision again.
 *
 * @category models
 * @since 0.2.0
 */
export interface Changes {
  readonly revision: number
  readonly position: string
  readonly changes: ReadonlyArray<Change>
}

/**
 * Options of a watch.
 *
 * @category options
 * @since 0.2.0
 */
export interface WatchOptions {
  /** The first revision to deliver. Default: the first one after the watch has started. */
  readonly from?: number
  /**
   * Resumes after this position. Pass the `position` of a change that an earlier watch delivered.
   */
  readonly after?: string | undefined
  /** Adds each key as it was before the change. */
  readonly previous?: boolean
  /** Delivers only puts, or only deletes. */
  readonly only?: "put" | "delete"
  /**
   * Limits which values the server sends, to save traffic. Only keys that begin with one of these
   * prefixes (at most 8) arrive with their values. Other keys arrive with empty values.
   */
  readonly valuesOf?: ReadonlyArray<string>
  /**
   * Watches at the leader if possible. The leader learns of changes a few milliseconds before the
   * followers, but is busier than they are.
   */
  readonly atLeader?: boolean
}

/**
 * The errors with which a watch can end.
 *
 * @category errors
 * @since 0.2.0
 */
export type WatchError = SubscriptionFailed | Compacted | Malformed

const only: ReadonlySet<unknown> = new Set(["put", "delete", undefined])

const names: ReadonlySet<string> = new Set(
  ["from", "after", "previous", "only", "valuesOf", "atLeader"] satisfies Array<keyof WatchOptions>
)

/**
 * Refuses unknown options, such as `revision` instead of `from`. If the watch ignored that option,
 * the caller would miss changes without noticing.
 */
const unknownOption = (options: WatchOptions): string | undefined => {
  const unknown = Object.keys(options).find((name) => !names.has(name))
  return unknown === undefined ? undefined : `a watch has no option ${unknown}; it has ${[...names].join(", ")}`
}

const valuesProblem = ({ valuesOf = [] }: WatchOptions): string | undefined =>
  Array.isArray(valuesOf) && valuesOf.length <= valuesOfMax && valuesOf.every((one) => typeof one === "string")
    ? valuesOf.map(Arguments.range).find((problem) => problem !== undefined)
    : `valuesOf must be a list of at most ${valuesOfMax} prefixes`

const watchProblem = (keys: KeyRange, options: WatchOptions): string | undefined =>
  Arguments.range(keys) ?? Arguments.flags(options, ["previous", "atLeader"]) ?? unknownOption(options)
    ?? Arguments.wholeNumber("from", options.from) ?? valuesProblem(options)
    ?? (only.has(options.only) ? undefined : "only must be \"put\" or \"delete\"")
    ?? (options.from !== undefined && options.after !== undefined ? "give either from or after, not both" : undefined)
    ?? (options.after !== undefined && startAfter(String(options.after)) === undefined
      ? `after must be the position of an earlier change, such as "42@…", but is ${JSON.stringify(options.after)}`
      : undefined)

/** The progress of one watch, over all its connections. */
class Cursor {
  readonly #request: WatchRequest
  /**
   * The first revision that is not completely delivered. `undefined` until the watch has started.
   */
  #next: number | undefined
  #clusterId: string | undefined
  /** The number of changes of the revision in progress that were delivered, by any connection. */
  #delivered = 0
  /** The number of changes of the revision in progress that this connection has received. */
  #received = 0

  constructor(request: WatchRequest) {
    this.#request = request
    this.#next = request.from
    this.#clusterId = request.clusterId
  }

  hasStarted = false

  /** Returns the request for the next connection. */
  connect(): WatchRequest {
    this.#received = 0
    return {
      ...this.#request,
      ...(this.#next === undefined ? {} : { from: this.#next }),
      ...(this.#clusterId === undefined ? {} : { clusterId: this.#clusterId })
    }
  }

  /**
   * Advances the cursor by one event from the server, and returns what the watch delivers for that
   * event, if anything.
   */
  accept(event: WatchFrames.WatchEvent): Changes | Compacted | undefined {
    switch (event._tag) {
      case "Started":
        return this.#start(event.revision, event.clusterId)
      case "Changed":
        return this.#change(event)
      case "Progress":
        this.#complete(event.revision)
        return this.#progress(event.revision)
      case "Compacted":
        return new Compacted({ revision: event.revision })
    }
  }

  #start(revision: number, clusterId: string | undefined): Changes | undefined {
    const before = this.hasStarted ? this.#position() : undefined
    this.hasStarted = true
    // A position has the form `REVISION@ID`. The server has accepted the position that the watch
    // asked for, so later positions can carry the id that this server reports.
    this.#clusterId = clusterId ?? this.#clusterId
    this.#next ??= revision + 1
    return before === this.#position() ? undefined : this.#progress(this.#next - 1)
  }

  #change({ changes, isLast, revision }: Extract<WatchFrames.WatchEvent, { readonly _tag: "Changed" }>) {
    const fresh = changes.slice(Math.max(0, this.#delivered - this.#received))
    this.#received += changes.length
    this.#delivered = Math.max(this.#delivered, this.#received)
    const before = this.#position()
    if (isLast) this.#complete(revision)
    else if (fresh.length === 0) return undefined
    const position = this.#position()
    const last = fresh.length - 1
    const delivered = fresh.map((change, i) => toChange(change, revision, i === last ? position : before))
    return { revision, position, changes: delivered }
  }

  #complete(revision: number): void {
    this.#next = revision + 1
    this.#delivered = 0
    this.#received = 0
  }

  #progress(revision: number): Changes {
    return { revision, position: this.#position(), changes: [] }
  }

  /**
   * Returns the position from which a watch resumes after the last completely delivered revision.
   */
  #position(): string {
    const reached = (this.#next ?? 1) - 1
    return positionAfter(reached, this.#clusterId)
  }
}

const toChange = (change: WatchFrames.Change, revision: number, position: string): Change => {
  const previous = change.previous === undefined ? undefined : toEntry(change.previous)
  return change._tag === "Put"
    ? readable({ type: "put", ...toEntry(change.item), previous, position })
    : { type: "delete", key: decodeKey(change.key), keyBytes: Keepable.bytes(change.key), revision, previous, position }
}

/**
 * Turns a stream of messages into a stream of their items, which it emits one at a time. An item
 * that is `Compacted` fails the stream.
 */
const unpacked =
  (itemsOf: (message: Uint8Array) => ReadonlyArray<Changes | Compacted>) =>
  <E>(messages: Stream.Stream<Uint8Array, E>): Stream.Stream<Changes, E | Compacted> =>
    Stream.transformPull(messages, (pull) => {
      let items: Array<Changes | Compacted> = []
      const next = (): Pull.Pull<readonly [Changes], E | Compacted> => {
        const item = items.pop()
        if (item === undefined) return refill
        return item instanceof Compacted ? Effect.fail(item) : Effect.succeed([item])
      }
      const refill = Effect.flatMap(pull, (received) => {
        items = received.flatMap(itemsOf).toReversed()
        return next()
      })
      return Effect.succeed(Effect.suspend(next))
    })

/**
 * Decides whether to retry a watch that has failed to start. To tell why it failed, this class
 * sends a query. If the cluster doesn't answer that either, the watch is retried, because a program
 * can start before its cluster. If the cluster answers queries but serves no watches, the cluster
 * needs an upgrade, and the watch fails.
 */
class Start {
  readonly isAnswering: Effect.Effect<boolean>
  readonly #warn = waitWarning("a watch")
  #hasAnswered = false
  canWait = true

  /**
   * Called when a server has accepted the watch, although it may not serve it yet. This shows that
   * the cluster supports watches, so the next failure is no reason to give up.
   */
  accepted(): void {
    this.#hasAnswered = false
  }

  constructor(client: RaftClient.RaftClient["Service"]) {
    this.isAnswering = Effect.match(store.on(client).read({ _tag: "Timeline" }), {
      onSuccess: () => true,
      // `Malformed` comes from a server that does not know the query, so it counts as an answer.
      onFailure: ({ _tag }) => _tag === "Malformed"
    })
  }

  failed(error: WatchError): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      // Even if the cluster answers the query below, the cluster may have come up only after the
      // watch failed. So give up only if the cluster had already answered before this attempt.
      this.canWait = !this.#hasAnswered
      if (!this.canWait) return
      this.#hasAnswered = yield* this.isAnswering
      if (!this.#hasAnswered) yield* this.#warn(error)
    })
  }
}

/**
 * Returns the changes of `keys`, revision by revision. The first element tells where the watch has
 * started.
 */
export const revisions = (
  client: RaftClient.RaftClient["Service"],
  keys: KeyRange,
  options: WatchOptions = {}
): Stream.Stream<Changes, WatchError> =>
  Stream.suspend((): Stream.Stream<Changes, WatchError> => {
    const problem = watchProblem(keys, options)
    if (problem !== undefined) return Stream.fail(malformed(problem))
    const { after, atLeader, from, previous, only, valuesOf } = options
    const cursor = new Cursor({
      keys: toKeys(keys),
      ...(after === undefined ? from === undefined ? {} : { from } : startAfter(after)),
      ...(previous === undefined ? {} : { previous }),
      ...(only === undefined ? {} : { only }),
      ...(valuesOf === undefined ? {} : { valuesOf: valuesOf.map(encodeKey) })
    })
    const start = new Start(client)
    const items = unpacked((message) => {
      start.accepted()
      return WatchFrames.decode(message).map((event) => cursor.accept(event)).filter((item) => item !== undefined)
    })
    const onError = (error: WatchError): Effect.Effect<void> =>
      cursor.hasStarted || !isInterruption(error) ? Effect.void : start.failed(error)
    return follow({
      connect: () => RaftClient.subscribe(client, watchRequest.encode(cursor.connect()), { atLeader }),
      read: (messages) => Stream.tapError(items(messages), onError),
      canResume: () => cursor.hasStarted || start.canWait
    })
  })

/** Returns the changes of `keys` one by one. */
export const changes = (
  client: RaftClient.RaftClient["Service"],
  keys: KeyRange,
  options?: WatchOptions
): Stream.Stream<Change, WatchError> =>
  revisions(client, keys, options).pipe(Stream.map((group) => group.changes), Stream.flattenIterable)
