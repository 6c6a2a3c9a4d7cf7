/**
 * Keeps the state of a database's leader, and passes events to its rules (`step`). It performs the
 * resulting actions, except work for the *writer* (the SQLite process that runs writes), which it
 * returns to the caller.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import { NotLeader, Overloaded } from "../../../../services/errors/RaftErrors.ts"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import { afterEvent } from "../../../../services/scheduling/Handoffs.ts"
import * as Timer from "../../../../services/time/Timer.ts"
import type { Version } from "../../model/Messages.ts"
import { again } from "../replica/PageReplica.ts"
import type { SizeLimit } from "../SizeLimit.ts"
import { type Action, type Event, initial, type State, type Work } from "./LeaderState.ts"
import { step } from "./LeaderStep.ts"
import { isOwner } from "./WriteLock.ts"
import type { Request } from "./WriteQueue.ts"

interface Parts {
  readonly transactionIdleMs: number
  readonly node: Pick<NodeAccess, "confirm">
  readonly usage: Pick<SizeLimit, "count">
  readonly now: () => number
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
}

const endOfEvent: Effect.Effect<void> = Effect.callback((resume) => {
  if (!afterEvent(() => resume(Effect.void))) resume(Effect.yieldNow)
})

export class LeaderEvents {
  readonly #parts: Parts
  readonly #woken = Latch.makeUnsafe()
  readonly #observers = new Set<() => void>()
  #state: State
  /** Wakes the leader from `wait()` when the deadline of that call has come. */
  readonly timer: Timer.Timer

  constructor(parts: Parts) {
    this.#parts = parts
    this.timer = Timer.make(parts.now, () => this.wake())
    this.#state = initial(parts.transactionIdleMs)
  }

  get state(): State {
    return this.#state
  }

  /** Returns the writer's next work, if the event leads to any. */
  send(event: Event): Work | undefined {
    const { actions, state } = step(this.#state, event, this.#parts.now())
    this.#state = state
    let work: Work | undefined
    for (const action of actions) work = this.#perform(action) ?? work
    for (const observer of this.#observers) observer()
    return work
  }

  #perform(action: Action): Work | undefined {
    const { fork, node, usage } = this.#parts
    switch (action._tag) {
      case "Answer":
        return void action.request.answer(Exit.succeed(usage.count(action.bytes, "reads")))
      case "Acknowledge":
        return void action.request.answer(Exit.succeed(again))
      case "Refuse": {
        const refusal = Exit.fail(action.error === "NotLeader" ? new NotLeader({}) : new Overloaded())
        for (const request of action.requests) request.answer(refusal)
        return undefined
      }
      case "Confirm": {
        const confirmed = (isLeader: boolean): unknown => this.send({ ...action, _tag: "Confirmed", isLeader })
        return void fork(Effect.map(Effect.isSuccess(node.confirm), confirmed))
      }
      case "Wake":
        return void this.wake()
      case "Wait":
        this.#woken.closeUnsafe()
        return action
      default:
        return action
    }
  }

  wake(): void {
    this.#woken.openUnsafe()
  }

  wait(untilMs: number): Effect.Effect<void> {
    this.timer.arm(untilMs)
    // After waking, wait until the current I/O event is handled, so that all requests of one
    // network message share a call of the writer.
    return Effect.andThen(this.#woken.await, endOfEvent)
  }

  /** Queues a request after `wait`. If the term ends first, the request is refused. */
  addAfter(wait: Effect.Effect<unknown>, request: Request): void {
    this.#parts.fork(wait).addObserver(() => this.send({ _tag: "Arrived", request }))
  }

  until(isReached: (state: State) => boolean): Effect.Effect<void> {
    return Effect.callback((resume) => {
      const observer = (): void => {
        // Make the caller yield first. It would otherwise run at once, while the leader is still
        // handling the event.
        if (isReached(this.#state) && this.#observers.delete(observer)) resume(Effect.yieldNow)
      }
      this.#observers.add(observer)
      observer()
      return Effect.sync(() => this.#observers.delete(observer))
    })
  }

  /**
   * Serves the subscription with which the owner of the write lock shows that it is connected. The
   * stream sends one message, and ends when the owner no longer has the lock. If the subscriber
   * disconnects first, its lock expires soon.
   */
  followOwner(turn: Version): Stream.Stream<Uint8Array> {
    const connected = Effect.acquireRelease(
      Effect.sync(() => this.send({ _tag: "Connected", turn })),
      () => Effect.sync(() => this.send({ _tag: "Disconnected", turn }))
    )
    const ended = Stream.fromEffectDrain(this.until(({ lock }) => !isOwner(lock, turn)))
    return Stream.unwrap(Effect.as(connected, Stream.concat(Stream.succeed(Uint8Array.of(0)), ended)))
  }
}
