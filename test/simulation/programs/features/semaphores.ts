/**
 * Programs that share the permits of a semaphore. Some need several at once.
 */
import * as Effect from "effect/Effect"
import * as Semaphore from "../../../../src/features/coordination/Semaphore.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"
import { Holdings } from "../Holdings.ts"
import { judge, work } from "./locks.ts"

const start = (stage: Stage, draws: Draws) => {
  const ttlMs = draws.pick([1500, 3000, 10_000])
  const permits = draws.between(1, 5)
  const holdings = new Holdings(stage, `permits of ${permits}`, { permits, ttlMs })
  const once = Effect.fnUntraced(function*(program: Program) {
    const take = program.draws.between(1, Math.min(3, permits))
    const waitMs = program.draws.pick([Infinity, Infinity, 0, 2000])
    const claim = holdings.claim(program, take)
    const options = { ttl: ttlMs, wait: waitMs }
    const done = Effect.matchEffect(
      Semaphore.withPermits("a", { permits, take }, work(holdings, claim, program, ttlMs / 5), options),
      {
        onFailure: (error) => Effect.sync(() => judge(holdings, claim, error, waitMs)),
        onSuccess: () => Effect.void
      }
    )
    yield* program.waitingFor("permits", done).pipe(Effect.ensuring(Effect.sync(() => holdings.end(claim))))
  })
  return {
    work: Effect.fnUntraced(function*(program: Program) {
      while (!stage.isOver) {
        yield* once(program)
        yield* Effect.sleep(program.draws.between(1, program.draws.pick([10, 1000])))
      }
    })
  }
}

export const semaphores: Feature = { name: "semaphores", start }
