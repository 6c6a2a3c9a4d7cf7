/**
 * Tracks what the programs (the simulated processes) of a user's service read, write and hold. A
 * *hold* is a lock, permit, leadership, job or leased key that a program has at the moment.
 */
import * as Effect from "effect/Effect"
import { type Area, prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import type { Holding } from "../../services/time/TestHooks.ts"
import { type Action, meaningOf, type Outcome } from "./Actions.ts"
import type { Call, Passage } from "./Link.ts"
import type { Program } from "./Program.ts"
import type { Stage } from "./Stage.ts"
import type { Story } from "./Story.ts"

export interface Hold {
  readonly program: Program
  /** A word such as "lock" or "job". */
  readonly noun: string
  readonly subject: string
  readonly ttlMs: number
  readonly sinceMs: number
  /**
   * The id of the lease. Set only if the hold is a key that the service has written with a lease.
   */
  readonly lease?: number
}

/** A moment at which a fault can strike. */
export interface Moment {
  readonly at: "Taken" | "Holding" | "BeforeWrite" | "AfterWrite" | "AfterRead"
  readonly program: Program
  readonly hold?: Hold
  /**
   * Present only at `BeforeWrite`. Calling it holds the write back, and returns a function that
   * sends it.
   */
  readonly delay?: () => () => void
}

export const scheduledRun = "a run of"

const nouns: ReadonlyArray<readonly [Area, string]> = [
  ["locks", "lock"],
  ["semaphores", "a permit of"],
  ["elections", "the leadership of"],
  ["queues", "job"]
]

/**
 * Holds whose lease is longer than this are ignored. A fault that pauses or cuts off a holder lasts
 * until the lease has expired. The simulation can't skip that time, so the run would take too long.
 */
const ttlMsMax = 3_600_000

/** A key whose lease is longer than this counts as data that expires, and not as a hold. */
const keyTtlMsMax = 300_000

export class Activity {
  readonly listeners = new Set<(moment: Moment) => void>()
  readonly holds = new Set<Hold>()
  /**
   * For each kind of hold (`noun`), how long the last finished hold of that kind lasted. The value
   * is 0 until the first hold of that kind ends.
   */
  readonly lengthsMs = new Map<string, number>()
  ttlMsLongest = 0
  readonly #stage: Stage
  readonly #story: Story
  readonly #programs = new Map<string, Program>()
  readonly #ttlsMs = new Map<number, number>()

  constructor(stage: Stage, story: Story) {
    this.#stage = stage
    this.#story = story
  }

  follow(program: Program): void {
    this.#programs.set(program.name, program)
    program.link.onCall = (call) => this.#passage(program, call)
  }

  /**
   * Returns `TestHooks.holding` for a program's client. The client runs that hook when it gets a
   * hold, such as a lock. The hold is recorded until the hook's scope closes.
   */
  readonly holdingOf = (programName: string) => ({ key, name, ttlMs }: Holding) => {
    const program = this.#programs.get(programName)
    if (program === undefined) return Effect.void
    const noun = nouns.find(([area]) => key.startsWith(prefixOf(area)))?.[1] ?? scheduledRun
    const hold: Hold = { program, noun, subject: `${noun} ${name}`, ttlMs, sinceMs: this.#stage.nowMs }
    const take = Effect.sync(() => {
      this.#story.add(program, `takes ${hold.subject}`, hold.subject)
      this.#take(hold)
    })
    const leave = Effect.sync(() => {
      this.#story.add(program, `ends its work with ${hold.subject}`, hold.subject)
      this.#leave(hold)
    })
    // Taking the hold may have triggered a fault that pauses the program. Yield in that case,
    // because a pause stops a fiber only when the fiber yields.
    return Effect.flatMap(
      Effect.acquireRelease(take, () => leave),
      () => program.process.isPaused ? Effect.yieldNow : Effect.void
    )
  }

  #tell(moment: Moment): void {
    for (const listener of this.listeners) listener(moment)
  }

  #take(hold: Hold): void {
    if (hold.ttlMs > ttlMsMax) return
    this.holds.add(hold)
    this.ttlMsLongest = Math.max(this.ttlMsLongest, hold.ttlMs)
    if (!this.lengthsMs.has(hold.noun)) this.lengthsMs.set(hold.noun, 0)
    this.#tell({ at: "Taken", program: hold.program, hold })
  }

  #leave(hold: Hold): void {
    if (this.holds.delete(hold)) this.lengthsMs.set(hold.noun, this.#stage.nowMs - hold.sinceMs)
  }

  /**
   * Updates the holds after a write. A key that is written with a lease counts as held until its
   * next write, or until the lease is revoked.
   */
  #followLeases(program: Program, action: Action | undefined, outcome: Outcome | undefined): void {
    if (outcome?._tag === "Refused") return
    if (outcome?._tag === "Granted") {
      // Count the lease for `ttlMsLongest` even though no hold uses it yet. A program that dies
      // while it waits for a lock blocks the lock's queue until the program's lease expires.
      if (outcome.ttlMs <= ttlMsMax) this.ttlMsLongest = Math.max(this.ttlMsLongest, outcome.ttlMs)
      return void this.#ttlsMs.set(outcome.lease, outcome.ttlMs)
    }
    for (const hold of this.holds) {
      if (outcome === undefined ? hold.subject === action?.subject : hold.lease === outcome.lease) this.#leave(hold)
    }
    if (action?.lease === undefined) return
    const { lease, subject } = action
    const ttlMs = this.#ttlsMs.get(lease) ?? Infinity
    if (ttlMs <= keyTtlMsMax) this.#take({ program, noun: "key", subject, ttlMs, lease, sinceMs: this.#stage.nowMs })
  }

  #passage(program: Program, { kind, requests, server }: Call): Passage {
    const isWrite = kind === "Write"
    const meanings = requests.map((request) => meaningOf(request, isWrite))
    const changes = (action: Action | undefined) => isWrite && action !== undefined && action.isTentative !== true
    const source = kind === "StaleRead" ? ` (a stale read at ${server})` : ""
    return {
      admit: (send) => {
        let isDelayed = false
        const delay = () => {
          isDelayed = true
          return send
        }
        if (meanings.some(({ action }) => changes(action))) this.#tell({ at: "BeforeWrite", program, delay })
        if (!isDelayed) send()
      },
      answered: (answers) =>
        meanings.forEach(({ action, outcomeOf }, i) => {
          const answer = answers[i]
          if (answer === undefined) return
          const outcome = isWrite ? outcomeOf?.(answer) : undefined
          const isRefused = outcome?._tag === "Refused"
          if (action !== undefined) {
            this.#story.add(program, action.text + (isRefused ? " (refused)" : source), action.subject)
          }
          if (isWrite) {
            this.#followLeases(program, action, outcome)
          }
          if (action !== undefined) {
            this.#tell({ at: changes(action) && !isRefused ? "AfterWrite" : "AfterRead", program })
          }
        })
    }
  }
}
