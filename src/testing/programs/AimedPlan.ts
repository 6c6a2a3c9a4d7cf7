/**
 * Adds *aimed* faults to the fault plan of a simulated service. Such a fault waits until a program
 * reads, writes or holds something, and strikes at that moment (`Aim.ts`).
 */
import { deadlineMsDefault } from "../../services/client/ClientOptions.ts"
import { Draws } from "../Draws.ts"
import { type Aimed, aimedKinds, type Kind, type Plan, type Planned } from "./plan.ts"

interface Rate {
  /** The average time between two faults of this kind. */
  readonly everyMs: number
  /**
   * The minimum duration of a fault. Up to a second is added at random, and a fault that strikes
   * the holder of a lease also adds that lease's `ttl`.
   */
  readonly ms: number
}

/**
 * Returns how often each kind of fault occurs, and for how long. `LoseAnswer` and `LateWrite` last
 * longer than a client's deadline.
 */
const ratesOf = (deadlineMs: number): Record<Aimed["_tag"], Rate> => ({
  PauseHolder: { everyMs: 10_000, ms: 2500 },
  CutHolder: { everyMs: 50_000, ms: 2500 },
  PauseAfterRead: { everyMs: 5000, ms: 500 },
  PauseAfterWrite: { everyMs: 10_000, ms: 500 },
  LoseAnswer: { everyMs: 20_000, ms: deadlineMs },
  LateWrite: { everyMs: 30_000, ms: deadlineMs },
  LagFollower: { everyMs: 10_000, ms: 3000 },
  KillScheduled: { everyMs: 10_000, ms: 0 }
})

/**
 * Caps the client's deadline from which `LoseAnswer` and `LateWrite` get their duration. The other
 * programs keep making requests during the whole fault, so a longer fault would make the run slow.
 */
const deadlineMsMax = 60_000

/**
 * Appends the aimed faults to a plan. The plan's other faults keep their numbers and times, because
 * users' tests select faults by number, with the option `keep`.
 */
export const withAimed = (
  plan: Plan,
  wanted: ReadonlyArray<Kind>,
  deadlineMs = deadlineMsDefault
): Plan => {
  const rates = ratesOf(Math.min(deadlineMs, deadlineMsMax))
  const draws = new Draws(Math.imul(plan.seed, 0xc2b2ae35) ^ 0x27d4eb2f)
  const faults: Array<Planned> = [...plan.faults]
  for (const _tag of aimedKinds.filter((kind) => wanted.includes(kind))) {
    const { everyMs, ms } = rates[_tag]
    for (let left = plan.faultyMs / everyMs; draws.happens(left); left--) {
      // Prefer early start times, which leave the fault time to wait for its moment.
      const fromMs = Math.floor(0.7 * plan.faultyMs * draws.unit() ** 2)
      faults.push({ number: faults.length + 1, fromMs, toMs: fromMs + ms + draws.between(1, 1000), fault: { _tag } })
    }
  }
  return { ...plan, faults }
}
