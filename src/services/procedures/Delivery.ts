/**
 * Delivers a machine's events to one *consumer*, a handler of the program, during one term of a
 * leader. The consumer's *position*, the log index up to which it has handled events, is stored
 * through the log. This module calls the local node directly instead of using a client. So it needs
 * no token, and it can't store a position any more once this server has lost the leadership.
 */
import * as Arr from "effect/Array"
import * as Cause from "effect/Cause"
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { Compacted } from "../errors/Compacted.ts"
import * as ConsumerEntries from "../machine/encoding/ConsumerEntries.ts"
import type { LocalConsumer } from "../machine/interface/LocalConsumers.ts"
import type { Delivery as Hooks } from "../machine/interface/NodeHooks.ts"
import { retrying, waitWarning } from "../retries/Retry.ts"
import type { Emitted } from "../StateMachine.ts"
import { visible } from "../text/VisibleText.ts"
import * as Backoff from "../time/Backoff.ts"
import { monotonicMs } from "../time/MonotonicClock.ts"

type Progress = ConsumerEntries.Progress

/**
 * One event of a batch. `id` is the same in every repetition, and no other event has it. `index` is
 * the log index of the command, which several events can share.
 *
 * @category models
 * @since 0.8.0
 */
export interface DeliveredEvent<E> {
  readonly event: E
  readonly id: string
  readonly index: LogIndex
}

type Work<R> = Effect.Effect<unknown, unknown, R>

/** The program's handler, which takes either one event at a time or a batch. */
export type Receiver<R> =
  | { readonly handler: (event: unknown, at: { index: LogIndex; id: string }) => Work<R> }
  | {
    readonly batchSize: number
    readonly handler: (batch: Arr.NonEmptyReadonlyArray<DeliveredEvent<unknown>>) => Work<R>
  }

interface Pending {
  readonly delivered: DeliveredEvent<unknown>
  /** The number of its entry's events that are handled once this one is. */
  readonly count: number
  /** True for the last event of an entry. */
  readonly isLast: boolean
}

export interface Parts<R> {
  readonly consumer: LocalConsumer
  readonly hooks: Hooks
  readonly receiver: Receiver<R>
  readonly events: (after: LogIndex) => Stream.Stream<Emitted<unknown>, unknown>
  readonly propose: (
    entry: Uint8Array
  ) => Effect.Effect<Uint8Array, { readonly _tag: string; readonly message: string }>
  readonly clock: Clock.Clock
}

const pauses: Backoff.Growth = { firstMs: 250, longestMs: 60_000 }

/** The position is stored at most this often. After a crash, the events since then are repeated. */
const storeEveryMs = 100

const hangingMs = 60_000

/**
 * The longest time that handlers may run without a turn of the event loop. Handlers that never wait
 * would otherwise keep the leader from sending its heartbeats.
 */
const sliceMs = 5

/** How often a waiting consumer checks whether it can go on, such as after a switch of versions. */
const lookEveryMs = 1000

/**
 * The number of checks before a waiting consumer is logged, so that the normal start of a new
 * cluster causes no warning.
 */
const quietLooks = 5

const causesMax = 4

/**
 * Describes the chain of an error's causes, since `fetch` tells only there why it has failed. It
 * leaves out a cause that is no `Error`, because that may be an object with secrets.
 */
const causesOf = (error: unknown, left = causesMax): string => {
  const { cause } = propertiesOf(error)
  if (!(cause instanceof Error) || left === 0) return ""
  return `; ${cause.name}: ${cause.message || (propertiesOf(cause).code ?? "")}${causesOf(cause, left - 1)}`
}

const textOf = (cause: Cause.Cause<unknown>): string => {
  const [first] = Cause.prettyErrors(cause)
  return first === undefined
    ? "the handler was interrupted"
    : `${first.name}: ${first.message}${causesOf(Cause.squash(cause))}`
}

/**
 * Logs a handler's failure with its control characters escaped. The error may quote the answer of
 * another system, which could otherwise forge log lines or control a terminal.
 */
const logFailure = (cause: Cause.Cause<unknown>, text: string): Effect.Effect<void> => {
  const line = "a consumer has failed, and tries the same event again"
  const hasControls = visible(text) !== text || /[^\P{Cc}\n]/u.test(Cause.pretty(cause))
  return Effect.logWarning(line, hasControls ? visible(text) : cause)
}

const lackOfEvents = (revision: LogIndex): string =>
  `this leader lacks the events up to index ${revision}, because it ran a program without them. `
  + "Let another server lead (titan transfer-leader). If no server has them, drop the consumer"

export class Delivery<R> {
  readonly #parts: Parts<R>
  readonly #changed = Latch.makeUnsafe()
  /** This latch is open while the handler runs. */
  readonly #busy = Latch.makeUnsafe()
  readonly #warn: ReturnType<typeof waitWarning>
  #attempts = 0
  #sliceEndMs = 0
  #hasWaited = true
  /**
   * The log index at which the consumer was registered, if that is known. From that index on, all
   * servers keep every event for the consumer. Servers may differ in which earlier events they have
   * kept. So if this leader lacks an event up to this index, it may skip the event. If it lacks a
   * later one, the consumer waits.
   */
  #optionalUpTo = 0
  #progress: Progress = { position: 0, hasBegun: false, failures: 0, error: "" }

  constructor(parts: Parts<R>) {
    this.#parts = parts
    this.#warn = waitWarning(`the consumer ${parts.consumer.name}`)
  }

  #note(progress: Progress): void {
    this.#progress = progress
    this.#changed.openUnsafe()
  }

  #untilDone(work: () => Effect.Effect<unknown, unknown, R>): Effect.Effect<unknown, never, R> {
    return Effect.catchCause(Effect.suspend(work), (cause) => {
      const { failures } = this.#progress
      const text = textOf(cause)
      const error = text.slice(0, ConsumerEntries.errorLengthMax).toWellFormed()
      this.#busy.closeUnsafe()
      this.#note({ ...this.#progress, failures: failures + 1, error })
      const pauseMs = Backoff.pauseMs(pauses, failures)
      return logFailure(cause, text).pipe(
        Effect.annotateLogs({ failures: failures + 1, pauseMs }),
        Effect.andThen(Effect.sleep(pauseMs)),
        Effect.flatMap(() => this.#untilDone(work))
      )
    })
  }

  #attempt(callHandler: () => Work<R>): Work<R> {
    this.#attempts++
    this.#busy.openUnsafe()
    const work = callHandler()
    if (Effect.isEffect(work)) return Effect.scoped(work)
    throw new TypeError("the handler of a consumer must return an Effect; wrap a promise in Effect.tryPromise")
  }

  #onHandled({ count, delivered: { index }, isLast }: Pending): void {
    const { hasBegun, position } = this.#progress
    this.#busy.closeUnsafe()
    this.#note(
      isLast
        ? { position: index, hasBegun: hasBegun || index > this.#optionalUpTo, failures: 0, error: "" }
        : { position, hasBegun, failures: 0, error: "", within: { index, count } }
    )
  }

  /** Lets the event loop run if handlers have used up `sliceMs` without ever waiting. */
  #pace(): Effect.Effect<unknown> {
    const { clock } = this.#parts
    if (monotonicMs(clock) < this.#sliceEndMs) return Effect.void
    return Effect.flatMap(this.#hasWaited ? Effect.void : Effect.yieldNow, () => {
      this.#sliceEndMs = monotonicMs(clock) + sliceMs
      this.#hasWaited = false
      // Detect whether a handler waits. A forked fiber starts only in the next turn of the event
      // loop, so it sets the flag only if the event loop has run.
      return Effect.forkChild(Effect.sync(() => void (this.#hasWaited = true)))
    })
  }

  #pendingOf({ events, index }: Emitted<unknown>): ReadonlyArray<Pending> {
    const { within } = this.#progress
    // If some of this entry's events were handled already, resume after them, but no later than at
    // the last one. The stored count of handled events can be too high, because during a deployment
    // the former leader's program may have emitted more events for the same entry.
    const first = within?.index === index ? Math.min(within.count, events.length - 1) : 0
    const pending: Array<Pending> = []
    for (let place = first; place < events.length; place++) {
      const delivered = { event: events[place], id: this.#parts.hooks.consumers.idOf(index, place), index }
      pending.push({ delivered, count: place + 1, isLast: place + 1 === events.length })
    }
    return pending
  }

  /** Calls the handler until it succeeds, and then moves the position past `batch`. */
  #handle(batch: Arr.NonEmptyReadonlyArray<Pending>, callHandler: () => Work<R>): Effect.Effect<unknown, never, R> {
    return Effect.flatMap(this.#untilDone(() => this.#attempt(callHandler)), () => {
      for (const pending of batch) this.#onHandled(pending)
      return this.#pace()
    })
  }

  #handleAfter(position: LogIndex): Effect.Effect<void, unknown, R> {
    const { events, receiver } = this.#parts
    const all = events(position).pipe(
      Stream.chunks,
      Stream.flatMap((entries) => Stream.fromArray(entries.flatMap((entry) => this.#pendingOf(entry))))
    )
    if (!("batchSize" in receiver)) {
      const { handler } = receiver
      return Stream.runForEach(all, (pending) => {
        const { event, id, index } = pending.delivered
        return this.#handle([pending], () => handler(event, { index, id }))
      })
    }
    const { batchSize, handler } = receiver
    // The buffer fills while the handler runs. So batches grow with the load, and no event waits
    // for a batch to fill.
    return Stream.buffer(all, { capacity: batchSize }).pipe(
      Stream.chunks,
      Stream.flatMap((ready) => Stream.fromArray(Arr.chunksOf(ready, batchSize))),
      Stream.runForEach((batch) => this.#handle(batch, () => handler(Arr.map(batch, ({ delivered }) => delivered))))
    )
  }

  /** Waits while `mustWait` returns true, and logs the reason from time to time. */
  #waitWhile(mustWait: () => boolean, pause: Effect.Effect<unknown>): Effect.Effect<void> {
    const { consumer } = this.#parts
    return Effect.gen(function*() {
      for (let looks = 0; mustWait(); looks++) {
        const reason = looks % 60 === quietLooks ? consumer.waitsBecause : undefined
        if (reason !== undefined) yield* Effect.logWarning(`the consumer ${consumer.name} waits: ${reason}`)
        yield* pause
      }
      consumer.waitsBecause = undefined
    })
  }

  /** Waits while `findReason` returns a reason, and shows that reason in the status. */
  #waitBecause(findReason: () => string | undefined): Effect.Effect<void> {
    const { consumer } = this.#parts
    return this.#waitWhile(() => (consumer.waitsBecause = findReason()) !== undefined, Effect.sleep(lookEveryMs))
  }

  #findAwaitedSwitch(): string | undefined {
    const { consumer: { version }, hooks } = this.#parts
    if (!hooks.awaitsSwitch(version)) return undefined
    return hooks.consumers.haveBlockedSwitch
      ? `the switch to version ${version} would drop its backlog: convert the events, or drop the consumer`
      : `its events need the switch to version ${version}, which converts them: finish the deployment`
  }

  #deliverAfter(position: LogIndex): Effect.Effect<void, unknown, R> {
    return Effect.catch(this.#handleAfter(position), (error) => {
      if (!(error instanceof Compacted) || error.revision <= position) return Effect.fail(error)
      const { revision } = error
      return revision <= this.#optionalUpTo
        ? this.#deliverAfter(revision)
        : this.#waitBecause(() => lackOfEvents(revision))
    })
  }

  readonly #deliver = (): Effect.Effect<void, unknown, R> =>
    Effect.flatMap(
      this.#waitBecause(() => this.#findAwaitedSwitch()),
      () => this.#deliverAfter(this.#progress.position)
    )

  /**
   * Reports a handler that seems to hang. It isn't interrupted, because it may only be slow, and
   * its work would then be done twice.
   */
  readonly #watch: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    yield* this.#busy.await
    const attempt = this.#attempts
    yield* Effect.sleep(hangingMs)
    if (this.#attempts !== attempt || !this.#busy.isOpen()) return
    const unit = "batchSize" in this.#parts.receiver ? "batch" : "event"
    const error = `the handler has not finished one ${unit} for over ${hangingMs / 1000} s; give it a time limit`
    this.#note({ ...this.#progress, error })
    yield* Effect.logWarning(error)
  }))

  /**
   * Writes the position to the log after each change. Retrying a write is safe, because the stored
   * position never moves back.
   */
  readonly #store: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    const { consumer: { name }, propose } = this.#parts
    yield* this.#changed.await
    this.#changed.closeUnsafe()
    let attempts = 0
    const report = Effect.suspend(() =>
      propose(ConsumerEntries.encode({ _tag: "Report", name, progress: this.#progress }))
    )
    yield* Effect.orDie(retrying(
      Effect.flatMap(report, ConsumerEntries.progressIn),
      () => true,
      (error) => ++attempts > quietLooks ? this.#warn(error) : Effect.void
    ))
    yield* Effect.sleep(storeEveryMs)
  }))

  /**
   * Waits for an entry that registers or drops the consumer, and then yields, so that the machine
   * can finish applying that entry's batch.
   */
  readonly #nextChange: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { changed } = this.#parts.consumer
    yield* changed.await
    changed.closeUnsafe()
    yield* Effect.yieldNow
  })

  /** Registers the consumer and delivers its events. Returns only if an operator drops it. */
  readonly run: Effect.Effect<void, never, R> = Effect.gen({ self: this }, function*() {
    const { consumer, hooks: { consumers } } = this.#parts
    // Wait until `ConsumerOpenings.ts` has registered the consumer. While that module can't do so,
    // it writes the reason to `consumer.waitsBecause`.
    yield* this.#waitWhile(
      () => consumers.progressOf(consumer.name) === undefined,
      Effect.timeoutOption(this.#nextChange, lookEveryMs)
    )
    const progress = consumers.progressOf(consumer.name)
    if (progress === undefined) return
    consumer.isRunning = true
    const { since, ...stored } = progress
    this.#progress = { ...stored, failures: 0, error: "" }
    // Write the progress to the log now that its error is cleared. The status would otherwise go on
    // showing the failures under the former leader.
    if (stored.error !== "") this.#changed.openUnsafe()
    this.#optionalUpTo = since ?? (stored.hasBegun ? 0 : consumers.index)
    const dropped = Effect.repeat(this.#nextChange, { until: () => !consumer.isRunning })
    yield* Effect.raceAllFirst([dropped, this.#store, this.#watch, this.#untilDone(this.#deliver)])
    yield* Effect.logWarning(
      "an operator has dropped this consumer, but the program has it, so it goes on with new events"
    )
  })
}
