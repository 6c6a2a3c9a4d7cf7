/**
 * Programs that elect one of them, and lead until their work ends.
 */
import * as Effect from "effect/Effect"
import * as Election from "../../../../src/features/coordination/Election.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"
import { Holdings } from "../Holdings.ts"
import { judge, work } from "./locks.ts"

const start = (stage: Stage, draws: Draws) => {
  const ttlMs = draws.pick([1500, 3000, 10_000])
  const holdings = new Holdings(stage, "the leadership", { permits: 1, ttlMs })
  const once = Effect.fnUntraced(function*(program: Program) {
    const claim = holdings.claim(program, 1)
    const elected = Election.whileElected("a", work(holdings, claim, program, ttlMs / 5), { ttl: ttlMs })
    const done = Effect.matchEffect(elected, {
      onFailure: (error) => Effect.sync(() => judge(holdings, claim, error, Infinity)),
      onSuccess: () => Effect.void
    })
    yield* program.waitingFor("the leadership", done).pipe(Effect.ensuring(Effect.sync(() => holdings.end(claim))))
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

export const elections: Feature = { name: "elections", start }
