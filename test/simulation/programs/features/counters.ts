/**
 * Programs that take numbers from a counter, one or many at a time.
 */
import * as Effect from "effect/Effect"
import * as Counter from "../../../../src/features/coordination/Counter.ts"
import type { Program } from "../../../../src/testing/programs/Program.ts"
import type { Feature, Stage } from "../../../../src/testing/programs/Stage.ts"

interface Taken extends Counter.Block {
  readonly by: string
  readonly atMs: number
  readonly cluster: number
}

const start = (stage: Stage) => {
  const taken: Array<Taken> = []
  const once = Effect.fnUntraced(function*(program: Program) {
    const count = program.draws.pick([1, 1, 3, 1000])
    const fromMs = stage.nowMs
    const cluster = stage.servers.clusters
    const block = yield* program.waitingFor(
      "numbers",
      count === 1
        ? Effect.map(Counter.next("a"), (number) => ({ first: number, last: number }))
        : Counter.take("a", count)
    )
    // Simulated clusters lack the ids of restored ones, so their counters repeat after a restore.
    if (cluster !== stage.servers.clusters) return
    const mine: Taken = { ...block, by: program.name, atMs: stage.nowMs, cluster }
    if (mine.last - mine.first + 1 !== count) {
      stage.fail("a counter gives as many numbers as asked", `${program.name} gets ${mine.first} to ${mine.last}`)
    }
    const wrong = taken.find((other) =>
      other.cluster === cluster && mine.first <= other.last && (other.atMs < fromMs || mine.last >= other.first)
    )
    if (wrong !== undefined) {
      const [own, others] = [mine, wrong].map(({ by, first, last }) => `${by} gets ${first} to ${last}`)
      stage.fail("a counter rises and never repeats a number", `${others} first, then ${own}`)
    }
    taken.push(mine)
  })
  return {
    work: Effect.fnUntraced(function*(program: Program) {
      while (!stage.isOver) {
        yield* Effect.ignore(once(program))
        yield* Effect.sleep(program.draws.between(1, program.draws.pick([10, 1000])))
      }
    })
  }
}

export const counters: Feature = { name: "counters", start }
