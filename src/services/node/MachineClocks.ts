/** Writes the leader's time into the log, for the machines that use it (`TimeEntries.ts`). */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Event, Proposal } from "../../domain/Event.ts"
import { ownMachinesLevel } from "../../domain/Levels.ts"
import { isLeader, type NodeState } from "../../domain/NodeState.ts"
import type * as Step from "../../domain/Step.ts"
import type { Service } from "../machine/Machine.ts"
import * as Reply from "../machine/Reply.ts"
import * as TimeEntries from "../machine/TimeEntries.ts"
import { monotonicMs } from "../MonotonicClock.ts"
import * as Timer from "../Timer.ts"
import type { FeatureLevels } from "./FeatureLevels.ts"
import { isSettled } from "./Leadership.ts"

/** The pause before a leader that could not append the time tries again. */
const retryMs = 100

/** The shortest time between two entries for timers, which limits the cost of one that loops. */
const firingPauseMs = 5

/** Clients try again for so long while members don't connect, as in a cluster that is starting. */
const absenceMsMax = 3000

/** The longest sleep, well within the range of Node's timers. */
const sleepMsMax = 86_400_000

/**
 * The rate of a machine's time while it is ahead of the leader's clock. If it stood still, one
 * wrong date would stop all timers until that date.
 */
const rateWhileAhead = 0.95

interface Parts {
  readonly machine: Service
  readonly levels: FeatureLevels
  readonly clock: Clock.Clock
  /** Monotonic milliseconds. */
  readonly now: () => number
  readonly state: () => NodeState
  readonly offer: (event: Event) => void
}

/** The time of one machine, as this server would write it. */
class LeaderTime {
  readonly machine: TimeEntries.MachineClock
  readonly #parts: Parts
  /** The time of the machine at the monotonic time `atMs`. */
  #anchor: { readonly timeMs: number; readonly atMs: number } | undefined

  constructor(machine: TimeEntries.MachineClock, parts: Parts) {
    this.machine = machine
    this.#parts = parts
  }

  /** Returns the time, and its rate. */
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

  /** Returns the wait for the earliest timer. */
  leftMs(): number {
    const dueMs = this.machine.dueMs()
    if (dueMs === Infinity) return Infinity
    const { rate, timeMs } = this.read()
    return Math.min((dueMs - timeMs) / rate, sleepMsMax)
  }

  /** Request 0 has no caller. */
  entry(): Proposal {
    const bytes = this.machine.addressed(TimeEntries.encode(Math.floor(this.read().timeMs)))
    return { requestId: 0, bytes, sequenced: undefined, isPrefix: true }
  }

  isFor(bytes: Uint8Array): boolean {
    const command = this.machine.commandIn(bytes)
    return command !== undefined && !TimeEntries.isMarked(command)
  }
}

export class MachineClocks {
  readonly #parts: Parts
  readonly #times: ReadonlyArray<LeaderTime>
  /** The last entry that was appended for due timers. The next one waits until it is applied. */
  #firing = { term: 0, index: 0 }
  #retryAtMs = -Infinity
  #patientUntilMs: number | undefined
  readonly #timer: Timer.Timer
  readonly run: Effect.Effect<never>

  constructor(given: Omit<Parts, "now">) {
    const clock = given.machine.clocks?.[0]?.source ?? given.clock
    const parts: Parts = { ...given, clock, now: () => monotonicMs(clock) }
    this.#parts = parts
    this.#times = (parts.machine.clocks ?? []).map((machine) => new LeaderTime(machine, parts))
    this.#timer = Timer.make(parts.now, () => this.observe(parts.state()))
    this.run = Effect.provideService(this.#timer.run, Clock.Clock, clock)
  }

  /** Called after each turn, so that it also notices a jump of the wall clock. */
  observe(state: NodeState): void {
    if (this.#times.length === 0 || !isSettled(state)) return
    if (this.#firing.term === state.term && this.#firing.index > state.lastApplied) return
    const { now, offer } = this.#parts
    const waitsMs = this.#times.map((time) => time.leftMs())
    const waitMs = Math.max(Math.min(...waitsMs), this.#retryAtMs - now())
    if (waitMs > 0) return this.#timer.arm(now() + Math.max(waitMs, 1))
    this.#retryAtMs = now() + retryMs
    const due = this.#times.filter((_, i) => (waitsMs[i] ?? 0) <= 0)
    offer({ _tag: "Propose", proposals: due.map((time) => time.entry()) })
  }

  /** Returns the reply to a client that sends a time. */
  refusalOf(bytes: Uint8Array): Uint8Array | undefined {
    for (const { machine } of this.#times) {
      const command = machine.commandIn(bytes)
      if (command !== undefined && TimeEntries.isMarked(command)) return Reply.unreadable
    }
    return undefined
  }

  /** Does what `FeatureLevels.refusalOf` does, for a command that needs the time. */
  tooNew(state: NodeState, command: Uint8Array): Uint8Array | "Soon" | undefined {
    if (this.#times.length === 0 || !isLeader(state)) return undefined
    const { levels, now } = this.#parts
    const refusal = levels.refusalOfTitanLevel(state, ownMachinesLevel)
    if (refusal === undefined || !this.#times.some((time) => time.isFor(command))) return undefined
    const { announced } = levels
    this.#patientUntilMs ??= now() + absenceMsMax
    const isStarting = now() < this.#patientUntilMs && [...state.role.progress.keys()].some((id) => !announced.has(id))
    return isStarting ? "Soon" : refusal
  }

  /** Returns the entry for a session's command that is too new. No server may apply it. */
  voided(command: Uint8Array): Uint8Array {
    return this.#times.find((time) => time.isFor(command))?.machine.addressed(TimeEntries.voided) ?? command
  }

  /** Wraps `step` so that the time precedes the commands that need it. */
  stamping(step: typeof Step.step): typeof Step.step {
    if (this.#times.length === 0) return step
    return (state, event, nowMs) => {
      if (event._tag !== "Propose" || !isLeader(state)) return step(state, event, nowMs)
      const { proposals } = event
      const times = this.#times.filter((time) => proposals.some((one) => one.requestId !== 0 && time.isFor(one.bytes)))
      // These commands have arrived just before this server began to lead.
      if (times.length > 0 && this.#parts.levels.titanLevel(state) < ownMachinesLevel) {
        const requestIds = proposals.map(({ requestId }) => requestId)
        return { state, commands: [{ _tag: "Refuse", requestIds, refusal: { _tag: "Overloaded" } }] }
      }
      // The leader's own entries, such as the beginning of a timeline, stay first.
      const at = proposals.findIndex(({ requestId }) => requestId !== 0)
      const stamped = proposals.toSpliced(
        at,
        0,
        ...times.filter(({ machine }) => machine.usesTime).map((time) => time.entry())
      )
      const stepped = step(state, { ...event, proposals: stamped }, nowMs)
      const { lastIndex } = stepped.state.log
      if (lastIndex > state.log.lastIndex && proposals.some(({ isPrefix }) => isPrefix)) {
        this.#firing = { term: state.term, index: lastIndex }
        this.#retryAtMs = this.#parts.now() + firingPauseMs
      }
      return stepped
    }
  }
}
