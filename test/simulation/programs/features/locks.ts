/**
 * Programs that use a lock, in all ways.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Lock from "../../../../src/features/coordination/Lock.ts"
import type { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import type { Draws } from "../../../../src/testing/Draws.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"
import { type Claim, Holdings } from "../Holdings.ts"

/** Far more than there are programs, so that a writer excludes all readers. */
const all = 1000

/** Work of some length, which needs some time to end when it is interrupted. */
export const work =
  (holdings: Holdings, claim: Claim, { draws }: Program, graceMs: number) => ({ token }: { readonly token: number }) =>
    Effect.suspend(() => {
      holdings.hold(claim, token)
      const endMs = draws.pick([0, 0, Math.floor(graceMs / 2)])
      return Effect.sleep(draws.between(1, draws.pick([10, 1000, 6000]))).pipe(
        Effect.onExit(() => Effect.andThen(Effect.sleep(endMs), Effect.sync(() => holdings.release(claim))))
      )
    })

/** The error of a call. */
export interface Failed {
  readonly _tag: string
  readonly message?: string
}

/** Judges the error of a call. Requests may fail while the cluster can't be reached. */
export const judge = (holdings: Holdings, claim: Claim, error: Failed, waitMs: number): void => {
  if (error._tag === "LockTimeout" && waitMs === 0) holdings.refused(claim)
  if (error._tag === "LockLost") holdings.lost(claim, error.message ?? "")
}

const start = (stage: Stage, draws: Draws) => {
  const ttlMs = draws.pick([1500, 3000, 10_000])
  const hasReaders = draws.happens(0.3)
  const holdings = new Holdings(stage, "the lock", { permits: hasReaders ? all : 1, ttlMs })
  const once = Effect.fnUntraced(function*(program: Program) {
    const isReader = hasReaders && program.draws.happens(0.5)
    const waitMs = program.draws.pick([Infinity, Infinity, 0, 2000])
    const claim = holdings.claim(program, hasReaders && !isReader ? all : 1)
    const working = work(holdings, claim, program, ttlMs / 5)
    const options = { ttl: ttlMs, wait: waitMs }
    const refused: Failed = { _tag: "LockTimeout" }
    const tried = Effect.map(
      Lock.tryLock("a", working, { ttl: ttlMs }),
      Option.match({
        onNone: () => refused,
        onSome: () => undefined
      })
    )
    const call: Effect.Effect<Failed | undefined, Failed, KeyValueClient> = isReader
      ? Effect.as(Lock.withReadLock("a", working, options), undefined)
      : waitMs === 0 && program.draws.happens(0.5)
      ? tried
      : Effect.as(Lock.withLock("a", working, options), undefined)
    const error = yield* program.waitingFor("the lock", Effect.catch(call, Effect.succeed)).pipe(
      Effect.ensuring(Effect.sync(() => holdings.end(claim)))
    )
    if (error !== undefined) {
      stage.note(`${program.name} gets ${error._tag}`)
      judge(holdings, claim, error, waitMs)
    }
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

export const locks: Feature = { name: "locks", start }
