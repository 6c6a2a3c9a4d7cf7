/** Reduces the failing run of a service to few faults, and then to few requests. */
import * as Effect from "effect/Effect"
import { attempts } from "../simulation/Shrinking.ts"
import type { Report } from "./run.ts"

interface Ran extends Report {
  readonly requests: number
  readonly succeeded: number
}

type Rerun = (keep: ReadonlyArray<number>, requestsMax?: number) => Effect.Effect<Ran>

export const numbersOf = ({ plan }: Report): ReadonlyArray<number> => plan.faults.map(({ number }) => number)

const isAlike = (a: Report, b: Report): boolean => a.violation?.property === b.violation?.property

/**
 * Removes faults until the run no longer fails in the same way without any one of the rest. So a
 * user who replays the shrunk run gets the same report, instead of a still smaller one.
 */
const withFewFaults = Effect.fnUntraced(function*(failing: Ran, rerun: Rerun) {
  const tried = new Set<string>()
  let best = failing
  for (let before: Ran | undefined; before !== best;) {
    before = best
    const search = attempts(numbersOf(best))
    for (let next = search.next(); next.done !== true;) {
      const fewer = tried.has(next.value.join()) ? undefined : yield* rerun(next.value)
      tried.add(next.value.join())
      if (fewer !== undefined && isAlike(fewer, failing)) best = fewer
      next = search.next(best === fewer)
    }
  }
  return best
})

/** Leaves out the last requests, so that the run ends soon after the mistake. */
const withFewRequests = Effect.fnUntraced(function*(failing: Ran, rerun: Rerun) {
  let best = failing
  for (let tooFew = 0; best.requests - tooFew > 1;) {
    const count = Math.floor((tooFew + best.requests) / 2)
    const fewer = yield* rerun(numbersOf(failing), count)
    // Require a successful request. In a run without one, a rule can break merely for lack of data.
    if (isAlike(fewer, failing) && fewer.succeeded > 0) best = fewer
    else tooFew = count
  }
  return best
})

export const shrink = Effect.fnUntraced(function*(failing: Ran, rerun: Rerun) {
  const best = yield* withFewFaults(failing, rerun)
  const again = yield* rerun(numbersOf(best))
  const isRepeatable = isAlike(again, best) && again.simulatedMs === best.simulatedMs
  return { isRepeatable, smallest: isRepeatable ? yield* withFewRequests(best, rerun) : best }
})
