/** Writes the leader's time into the log, for the machines with handlers (`TimeEntries.ts`). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Proposal } from "../../../domain/Event.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import * as TimeEntries from "../../machine/encoding/TimeEntries.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import { monotonicMs } from "../../time/MonotonicClock.ts"
import * as Timer from "../../time/Timer.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

/**
 * The shortest time between two entries that fire timers. It limits the cost of a timer that keeps
 * setting itself again.
 */
const firingPauseMs = 5

/** The pause before due timers are tried again, after there was no memory for their commands. */
const heldMs = 50

/** The longest sleep, well within the range of Node's timers. */
const sleepMsMax = 86_400_000

/**
 * A machine's time can be ahead of the leader's clock, for example because an earlier leader had a
 * wrong date. The machine's time then advances at this fraction of the real rate, so that the
 * leader's clock catches up. If the machine's time stood still instead, no timer would fire until
 * the wrong date.
 */
const rateWhileAhead = 0.95

interface Parts extends Pick<NodeBase, "clock" | "machine" | "now"> {
  readonly levels: Pick<FeatureLevels, "titanLevel">
  /**
   * Returns false if the time entry that fires due timers must wait, because memory is full or a
   * switch of versions is under way. `due` returns the commands of some of these timers.
   */
  readonly admit: (entry: Uint8Array, due: () => ReadonlyArray<Uint8Array>) => boolean
}

/** The time of one machine, as this server would write it. */
class LeaderTime {
  readonly hosted: Hosted
  readonly machine: TimeEntries.MachineClock
  readonly #parts: Parts
  /** A reference point: the machine's time was `timeMs` when the monotonic clock showed `atMs`. */
  #anchor: { readonly timeMs: number; readonly atMs: number } | undefined
  #heldUntilMs = -Infinity

  constructor(hosted: Hosted, machine: TimeEntries.MachineClock, parts: Parts) {
    this.hosted = hosted
    this.machine = machine
    this.#parts = parts
  }

  /** Returns the time to write, and how fast it advances: 1, or `rateWhileAhead`. */
  read(): { readonly timeMs: number; readonly rate: number } {
    const wallMs = this.#parts.clock.currentTimeMillisUnsafe()
    const appliedMs = this.machine.timeMs()
    const nowMs = this.#parts.now()
    const anchor = this.#anchor
    let timeMs = anchor === undefined ? -Infinity : anchor.timeMs + rateWhileAhead * (nowMs - anchor.atMs)
    if (appliedMs > timeMs) {
      timeMs = appliedMs
      this.#anchor = { timeMs, atMs: nowMs }
    }
    return wallMs >= timeMs ? { timeMs: wallMs, rate: 1 } : { timeMs, rate: rateWhileAhead }
  }

  /** Returns the milliseconds until the earliest timer can fire. */
  leftMs(): number {
    const dueMs = this.machine.dueMs()
    if (dueMs === Infinity) return Infinity
    const { rate, timeMs } = this.read()
    return Math.max(Math.min((dueMs - timeMs) / rate, sleepMsMax), this.#heldUntilMs - this.#parts.now())
  }

  /**
   * Returns true if timers are due and may fire now. If `admit` refuses them, they are held back
   * for `heldMs`.
   */
  admitDue(): boolean {
    if (this.leftMs() > 0) return false
    const fits = this.#parts.admit(this.entry().bytes, () => this.machine.sampleDue(this.read().timeMs))
    if (!fits) this.#heldUntilMs = this.#parts.now() + heldMs
    return fits
  }

  entry(): OwnEntry {
    return { bytes: this.hosted.addressed(TimeEntries.encode(Math.floor(this.read().timeMs))), isPrefix: true }
  }

  isFor(bytes: Uint8Array): boolean {
    const command = this.hosted.commandIn(bytes)
    return command !== undefined && !TimeEntries.isMarked(command)
  }
}

export class MachineClocks implements Source {
  readonly #parts: Parts
  readonly #times: ReadonlyArray<LeaderTime>
  #pausedUntilMs = -Infinity
  readonly #timer: Timer.Timer
  #onDue: (() => void) | undefined

  constructor(given: Omit<Parts, "now">) {
    const clock = given.machine.nodeHooks?.timeSource ?? given.clock
    const parts: Parts = { ...given, clock, now: () => monotonicMs(clock) }
    this.#parts = parts
    this.#times = hostedBy(parts.machine).all.flatMap((one) =>
      (one.machine.nodeHooks?.clocks ?? []).map((own) => new LeaderTime(one, own, parts))
    )
    this.#timer = Timer.make(parts.now, () => this.#onDue?.())
  }

  /** Calls `onDue` whenever a timer may be due. */
  run(onDue: () => void): Effect.Effect<never> {
    this.#onDue = onDue
    return Effect.provideService(this.#timer.run, Clock.Clock, this.#parts.clock)
  }

  /**
   * Returns true if a timer is due. The node calls this after each turn of its main loop, so a
   * timer that a jump of the wall clock makes due is noticed too.
   */
  needsBatch(): boolean {
    if (this.#times.length === 0) return false
    const nowMs = this.#parts.now()
    const waitMs = Math.max(Math.min(...this.#times.map((time) => time.leftMs())), this.#pausedUntilMs - nowMs)
    if (waitMs > 0) this.#timer.arm(nowMs + Math.max(waitMs, 1))
    return waitMs <= 0
  }

  /**
   * Returns a time entry for each machine that has due timers, or a command in this batch that
   * needs the time.
   */
  entriesDue(state: NodeState, commands: ReadonlyArray<Proposal>, hasAsked: boolean): ReadonlyArray<OwnEntry> {
    const entries: Array<OwnEntry> = []
    for (const time of this.#times) {
      const usesTime = time.machine.usesTime() || this.#parts.levels.titanLevel(state) >= firstLevel.guardedHandlers
      if ((usesTime && commands.some(({ bytes }) => time.isFor(bytes))) || (hasAsked && time.admitDue())) {
        entries.push(time.entry())
      }
    }
    return entries
  }

  onAppended(_: NodeState, hasAsked: boolean): void {
    if (hasAsked) this.#pausedUntilMs = this.#parts.now() + firingPauseMs
  }

  voided(command: Uint8Array): Uint8Array {
    return this.#times.find((time) => time.isFor(command))?.hosted.addressed(TimeEntries.voided) ?? command
  }
}
