/**
 * Injects *aimed* faults, which don't begin at a fixed time. Each waits until a program reads,
 * writes or holds something, and strikes at that moment. A *holder's fault* pauses or cuts off a
 * program that holds a lease, such as a lock, until the lease has expired.
 */
import * as Effect from "effect/Effect"
import { Draws } from "../Draws.ts"
import { type Activity, type Hold, type Moment, scheduledRun } from "./Activity.ts"
import type { Aimed, Fault, Plan, Planned } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Director, Stage } from "./Stage.ts"
import { seconds, type Story, textsOf } from "./Story.ts"

/** The polling interval of a fault that waits for its moment. */
const lookMs = 200

/**
 * A holder's fault is selective for this long after it first sees a hold: it strikes only at its
 * preferred moment (`holderMoments`) and kind of hold. Afterwards any moment and hold may trigger
 * it.
 */
const choosyMs = 2000

/**
 * If a holder was killed, a holder's fault may wait this much longer than the plan's time for
 * faults (`faultyMs`), so that another program can take over the hold.
 */
const successorMs = 10_000

/**
 * The other programs keep making requests for this long after a holder's fault begins. Then they
 * stop until the lease's `ttl` has passed (`isQuiet`).
 */
const busyMs = 1000

/**
 * The fault `LateWrite` holds back a write, and cuts off the program that sent it. Once the program
 * has reconnected, the write is held back for this much longer. So the program has time to check
 * for its write, and find none, before the write takes effect.
 */
const lateMs = 2000

/**
 * The moments at which a holder's fault prefers to strike. Consecutive seeds take them in rotation,
 * so that a few seeds try them all.
 */
const holderMoments: ReadonlyArray<Moment["at"]> = ["BeforeWrite", "Taken", "BeforeWrite", "Holding"]

/** Begins a fault if the moment suits it, and returns the effect that completes the fault. */
type Trap = (moment: Moment) => Effect.Effect<void> | undefined

const isUndisturbed = ({ isDead, link, process }: Program): boolean => !isDead && !link.isCut && !process.isPaused

export class Aim implements Director {
  readonly #stage: Stage
  readonly #plan: Plan
  readonly #activity: Activity
  readonly #story: Story
  #outlasting: { readonly sinceMs: number; readonly ttlMs: number } | undefined
  #outlastedMs = 0

  constructor(stage: Stage, plan: Plan, activity: Activity, story: Story) {
    this.#stage = stage
    this.#plan = plan
    this.#activity = activity
    this.#story = story
  }

  get isOutlasting(): boolean {
    return this.#outlasting !== undefined
  }

  /**
   * True while a holder's fault only waits for the lease to expire. The other programs make no
   * requests then, because those would slow down the simulation and test little.
   */
  get isQuiet(): boolean {
    if (this.#outlasting === undefined) return false
    const passedMs = this.#stage.nowMs - this.#outlasting.sinceMs
    return passedMs > busyMs && passedMs < this.#outlasting.ttlMs
  }

  get ttlMsLongest(): number {
    return this.#activity.ttlMsLongest
  }

  get #plannedMs(): number {
    return (this.#outlasting?.sinceMs ?? this.#stage.nowMs) - this.#outlastedMs
  }

  until(plannedMs: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const leftMs = Math.max(plannedMs - this.#plannedMs, this.isOutlasting ? lookMs : 0)
      return leftMs === 0 ? Effect.void : Effect.andThen(Effect.sleep(leftMs), this.until(plannedMs))
    })
  }

  struck(fault: Fault, program?: Program): () => void {
    return this.#story.strike(program, textsOf(fault))
  }

  inject(
    { fromMs, number, toMs }: Planned,
    { _tag }: Aimed,
    succeed: (place: number) => Effect.Effect<void>
  ): Effect.Effect<void> {
    // Give each fault its own random numbers, so that it behaves the same when other faults are
    // left out of the plan.
    const draws = new Draws(Math.imul(this.#plan.seed, 0x9e3779b1) + number)
    const ms = toMs - fromMs
    const lasting = (end: () => void, forMs = ms) => Effect.delay(Effect.sync(end), forMs)
    switch (_tag) {
      case "PauseHolder":
      case "CutHolder":
        return this.#atHolder(_tag === "PauseHolder" ? "Pause" : "Cut", ms, draws)
      case "PauseAfterRead":
        return this.#at("AfterRead", draws, ({ program }) => lasting(this.#disturb("Pause", program, "after its read")))
      case "PauseAfterWrite":
        return this.#at(
          "AfterWrite",
          draws,
          ({ program }) => lasting(this.#disturb("Pause", program, "after its write"))
        )
      case "LoseAnswer":
        return this.#at(
          "AfterWrite",
          draws,
          ({ program }) => lasting(this.#disturb("Cut", program, "before it gets the answer to its write"))
        )
      case "LateWrite":
        return this.#at("BeforeWrite", draws, ({ delay, program }) => {
          const send = delay?.()
          const end = this.#disturb("Cut", program, "while its write is stuck in the network")
          return Effect.andThen(lasting(end), lasting(() => send?.(), lateMs))
        })
      case "LagFollower":
        return this.#at("AfterWrite", draws, () => this.#lag(ms, draws))
      case "KillScheduled":
        return this.#ambush(({ at, delay, program }) => {
          const run = [...this.#activity.holds].find((hold) => hold.program === program && hold.noun === scheduledRun)
          if (run === undefined || at !== "BeforeWrite" || draws.happens(0.4)) return undefined
          delay?.()
          this.#story.strike(program, [`is killed before a write, during ${run.subject}`], run.subject)
          this.#stage.kill(program)
          return Effect.delay(succeed(program.place), ms)
        }, draws)
      default:
        return _tag satisfies never
    }
  }

  /** Pauses a program or cuts it off, until the returned function is called. */
  #disturb(_tag: "Pause" | "Cut", program: Program, when: string, subject?: string): () => void {
    const [begins, ...ends] = textsOf({ _tag, place: program.place })
    const ended = this.#story.strike(program, [`${begins} ${when}`, ...ends], subject)
    const end = program.disturb(_tag)
    return () => {
      if (!program.isDead) ended()
      end()
    }
  }

  /**
   * Calls `trap` whenever a program reads, writes or holds something, unless that program is dead,
   * paused or cut off. Stops when `trap` begins a fault, or when the plan's time for faults is
   * over. Then runs the effect that `trap` has returned, which completes the fault.
   */
  readonly #ambush = Effect.fnUntraced(
    { self: this },
    function*(this: Aim, trap: Trap, draws: Draws, overtimeMs = (): number => 0) {
      const { holds, lengthsMs, listeners } = this.#activity
      let rest: Effect.Effect<void> | undefined
      const offerSoon = (hold: Hold, withinMs: number) =>
        this.#stage.simulator.after(draws.unit() * withinMs, () => {
          if (holds.has(hold) && listeners.has(offer)) offer({ at: "Holding", program: hold.program, hold })
        })
      const offer = (moment: Moment): void => {
        if (rest !== undefined || this.isOutlasting || !isUndisturbed(moment.program)) return
        rest = trap(moment)
        if (moment.at === "Taken" && moment.hold) offerSoon(moment.hold, lengthsMs.get(moment.hold.noun) ?? 0)
      }
      const isWaiting = (): boolean =>
        rest === undefined && this.#plannedMs + lookMs < this.#plan.faultyMs + overtimeMs()
      listeners.add(offer)
      while (isWaiting()) {
        if (!this.isOutlasting) holds.forEach((hold) => offerSoon(hold, lookMs))
        yield* Effect.sleep(lookMs)
      }
      listeners.delete(offer)
      yield* rest ?? Effect.void
    }
  )

  /**
   * Calls `strike` at one of the next moments of kind `at`, chosen at random. If it always chose
   * the first moment, a piece of work with several reads or writes would rarely be hit at the later
   * ones.
   */
  #at(at: Moment["at"], draws: Draws, strike: Trap): Effect.Effect<void> {
    return this.#ambush((moment) => moment.at === at && draws.happens(0.4) ? strike(moment) : undefined, draws)
  }

  /**
   * Injects a holder's fault. It strikes just after the program has taken a lock or another hold,
   * while it has the hold, or as it sends a write.
   */
  #atHolder(kind: "Pause" | "Cut", marginMs: number, draws: Draws): Effect.Effect<void> {
    const { holds, lengthsMs } = this.#activity
    const preferred = holderMoments[this.#plan.seed % holderMoments.length]
    const luck = draws.unit()
    const overtimeMs = (): number => [...holds].some(({ program }) => program.isDead) ? successorMs : 0
    let first: { readonly program: Program; readonly ms: number } | undefined
    const trap: Trap = (moment) => {
      // Prefer a random kind of hold. Otherwise a leadership, which is always held, would get all
      // the faults, and short locks none.
      const noun = [...lengthsMs.keys()][Math.floor(luck * lengthsMs.size)]
      const own = moment.hold ? [moment.hold] : [...holds].filter(({ program }) => program === moment.program)
      const hold = own.find((one) => one.noun === noun) ?? own[0]
      if (hold === undefined) return undefined
      if (first === undefined || first.program.isDead) first = { program: hold.program, ms: this.#plannedMs }
      const isChoosy = this.#plannedMs < Math.min(first.ms + choosyMs, this.#plan.faultyMs + overtimeMs() - choosyMs)
      const suits = isChoosy
        ? moment.at === preferred && hold.noun === noun
        : draws.happens(moment.at === "Holding" ? 0.2 : 0.5)
      return suits ? this.#outlast(kind, hold, moment, marginMs) : undefined
    }
    return this.#ambush(trap, draws, overtimeMs)
  }

  #outlast(kind: "Pause" | "Cut", { program, subject, ttlMs }: Hold, { delay }: Moment, marginMs: number) {
    const stage = this.#stage
    const sinceMs = stage.nowMs
    const send = delay?.()
    const when = `while it holds ${subject} (ttl ${seconds(ttlMs)})${send === undefined ? "" : " and sends a write"}`
    const end = this.#disturb(kind, program, when, subject)
    this.#outlasting = { sinceMs, ttlMs }
    return Effect.gen({ self: this }, function*() {
      yield* Effect.sleep(ttlMs + marginMs)
      // Wait longer if the cluster has had a fault meanwhile, because a new leader gives every
      // lease its full `ttl` again.
      while (stage.troubles.has(stage.nowMs - ttlMs - marginMs)) yield* Effect.sleep(lookMs)
      this.#outlastedMs += stage.nowMs - sinceMs
      this.#outlasting = undefined
      end()
      send?.()
    })
  }

  /** Delays all messages to a follower, which goes on serving stale reads and watches. */
  readonly #lag = Effect.fnUntraced({ self: this }, function*(this: Aim, ms: number, draws: Draws) {
    const { ids, leader, network } = this.#stage.servers
    if (ids.length < 3) return
    const leading = yield* leader
    const follower = draws.pick(ids.filter((id) => id !== leading))
    const end = this.#story.strike(undefined, [`follower ${follower} falls behind`, `${follower} catches up`])
    for (const id of ids) network?.slow(id, follower, ms)
    yield* Effect.sleep(ms)
    for (const id of ids) network?.slow(id, follower, 0)
    end()
  })
}
