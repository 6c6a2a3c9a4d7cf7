/**
 * Holds back the later commands of a burst, in their order, until the earlier ones have shown what
 * they add to the heap (`BurstLimit.ts`). The node sees a held command only when it is released, as
 * if the network had delayed it. Holding, unlike refusing, needs no retry by the caller.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { RequestId } from "../../../domain/Event.ts"
import { isLeader } from "../../../domain/NodeState.ts"
import { Overloaded, Stopped } from "../../errors/RaftErrors.ts"
import * as Reads from "../../options/Reads.ts"
import type { Origin } from "../Fairness.ts"
import type { BurstLimit } from "../memory/BurstLimit.ts"
import type { Caller, Enter } from "./CommandRegistration.ts"
import type { Asked, Parts } from "./NodeRequests.ts"

/** The interval at which held commands notice their deadline, or a new leader. */
const checkMs = 100

/** The most commands that are released between two yields. */
const releasedMax = 1000

interface Held {
  readonly asked: Asked
  readonly head: Uint8Array | undefined
  readonly origin: Origin
  readonly resume: (answer: Parameters<Caller>[0]) => void
  readonly deadlineMs: number
  /** Set once the command is released, and waits for the log. */
  requestId: RequestId | undefined
}

export class HeldBursts {
  readonly #parts: Parts
  readonly #limit: BurstLimit
  readonly #enter: Enter
  /** Oldest first. */
  readonly #held = new Set<Held>()
  #bytes = 0
  #isReleasing = false

  constructor(parts: Parts, limit: BurstLimit, enter: Enter) {
    this.#parts = parts
    this.#limit = limit
    this.#enter = enter
  }

  /** Any other node refuses commands anyway. */
  get #takesCommands(): boolean {
    return isLeader(this.#parts.state()) && !this.#parts.isStopped()
  }

  /** Returns true if the batch must go through `hold`. */
  mustHold(commands: ReadonlyArray<Asked>): boolean {
    const isFirst = this.#held.size === 0
    if ((isFirst && this.#limit.fits(commands.length)) || !this.#takesCommands) return false
    const count = commands.filter(({ command }) => this.#limit.covers(command)).length
    return count > 0 && !(isFirst && this.#limit.fits(count))
  }

  /** Returns a function that ends the wait, for a caller that is interrupted. */
  hold(commands: ReadonlyArray<Asked>, resume: Caller, origin: Origin, head?: Uint8Array): () => void {
    const { fork, now, options: { waitingBytesMax, waitingRequestsMax }, requests } = this.#parts
    const deadlineMs = now() + requests.timeoutMs
    const all = commands.map((asked, at): Held => ({
      asked: { ...asked, command: Reads.copy(asked.command) },
      head,
      origin,
      resume: (answer) => resume(answer, at),
      deadlineMs,
      requestId: undefined
    }))
    for (const one of all) {
      if (requests.size + this.#held.size >= waitingRequestsMax || requests.bytes + this.#bytes >= waitingBytesMax) {
        this.#refuse(one)
        continue
      }
      this.#held.add(one)
      this.#bytes += one.asked.command.length
    }
    if (this.#isReleasing) this.#limit.changed.openUnsafe()
    else {
      this.#isReleasing = true
      fork(this.#releasing)
    }
    return () => {
      for (const one of all) if (!this.#remove(one) && one.requestId !== undefined) requests.cancel(one.requestId)
    }
  }

  #refuse({ resume }: Held): void {
    resume(Exit.fail(this.#parts.requests.counts.refuse(new Overloaded())))
  }

  #remove(one: Held): boolean {
    const wasHeld = this.#held.delete(one)
    if (wasHeld) this.#bytes -= one.asked.command.length
    return wasHeld
  }

  #pass(one: Held): void {
    const { asked, head, origin, resume } = one
    try {
      one.requestId = this.#enter([asked], resume, true, origin, head)[0]?.requestId
    } catch (defect) {
      // The state machine threw at this command, which must not fail those of other callers.
      resume(Exit.die(defect))
    }
  }

  /** Releases as many commands as the limit allows, and refuses those that have waited too long. */
  #release(): void {
    const nowMs = this.#parts.now()
    let left = releasedMax
    for (const one of this.#held) {
      if (left-- === 0) return void this.#limit.changed.openUnsafe()
      const mustWait = this.#takesCommands && this.#limit.covers(one.asked.command) && !this.#limit.admits()
      if (mustWait && nowMs < one.deadlineMs) return
      this.#remove(one)
      if (mustWait) this.#refuse(one)
      else this.#pass(one)
    }
  }

  #stop(): void {
    for (const one of this.#held) {
      this.#remove(one)
      one.resume(Exit.fail(new Stopped()))
    }
  }

  /** Runs while commands are held. Only the end of the node interrupts it. */
  readonly #releasing: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { changed } = this.#limit
    for (;;) {
      changed.closeUnsafe()
      this.#release()
      this.#isReleasing = this.#held.size > 0
      if (!this.#isReleasing) return
      yield* Effect.timeoutOption(changed.await, checkMs)
      // Let the other commands of the applied batch end first.
      yield* Effect.yieldNow
    }
  }).pipe(Effect.onInterrupt(() => Effect.sync(() => this.#stop())))
}
