/**
 * Measures idempotency keys and consumers: plain, keyed and consumed commands in alternating rounds
 * on three servers that hold many keys, and then the keys of one machine (`keyTable.ts`).
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { InvalidRound } from "../harness/clients.ts"
import * as Cpu from "../harness/cpu.ts"
import { nowMs } from "../harness/load.ts"
import { cell, median, progress } from "../harness/table.ts"
import type { Counts, Round, Tally } from "./deliveryServer.ts"
import { type Cluster, fromLeader, startTitan } from "./engineCluster.ts"
import type { Figures } from "./keyTable.ts"

interface Options {
  readonly keys: number
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

const writers = 1000
const works: ReadonlyArray<Round["work"]> = ["plain", "keyed", "consumed"]

const sum = (values: ReadonlyArray<number>): number => values.reduce((total, value) => total + value, 0)

const run = Effect.fnUntraced(function*({ askEach, pids }: Cluster, work: Round["work"], seconds: number) {
  const beganMs = nowMs()
  const [tallies, cpuMs] = yield* Cpu.during(
    pids,
    askEach<Tally>((i): Round => ({ work, seconds, callers: Math.floor((writers + i) / 3) }))
  )
  const calls = sum(tallies.map((tally) => tally.calls))
  const backlog = Math.max(...tallies.map((tally) => tally.backlog))
  return { work, calls, backlog, perSecond: 1000 * calls / (nowMs() - beganMs), cpuMicros: 1000 * sum(cpuMs) / calls }
})

/** A new leader may repeat events, so the handlers can have more. */
const check = ({ askEach }: Cluster, expected: Counts): Effect.Effect<unknown, InvalidRound> =>
  askEach<Counts>(() => ({ work: "counts" })).pipe(
    Effect.filterOrFail(
      (all) => all.every((one) => one.keys === expected.keys) && sum(all.map((one) => one.handled)) >= expected.handled,
      (all) => new InvalidRound({ message: `expected ${JSON.stringify(expected)}, but found ${JSON.stringify(all)}` })
    ),
    Effect.retry({ schedule: Schedule.spaced(200), times: 25 })
  )

const commands = Effect.fnUntraced(function*({ keys, nodeOptions, rounds, seconds }: Options) {
  const program = join(import.meta.dirname, "deliveryServer.ts")
  const cluster = yield* startTitan("named", 0, { nodeOptions, program })
  const round = (length: number) => Effect.forEach(works, (work) => run(cluster, work, length))
  yield* progress(`adding ${keys} keys`)
  const warmUp = yield* round(2)
  yield* fromLeader(cluster.askEach<number | null>(() => ({ work: "fill", keys })))
  yield* progress("")
  const results = (yield* Effect.replicateEffect(round(seconds), rounds)).flat()
  const callsOf = (work: Round["work"]): number =>
    sum([...warmUp, ...results].map((one) => one.work === work ? one.calls : 0))
  yield* check(cluster, { keys: keys + callsOf("keyed"), handled: callsOf("consumed") })
  const rows = works.map((work) => {
    const own = results.filter((one) => one.work === work)
    return {
      work,
      perSecond: median(own.map((one) => one.perSecond)),
      cpuMicros: median(own.map((one) => one.cpuMicros)),
      backlog: Math.max(...own.map((one) => one.backlog)),
      rounds: own
    }
  })
  yield* Console.log("command    commands/s  CPU, µs  times plain  largest backlog")
  for (const { backlog, cpuMicros, perSecond, work } of rows) {
    yield* Console.log(
      work.padEnd(10) + cell(perSecond, 11) + cell(cpuMicros, 9) + cell(cpuMicros / (rows[0]?.cpuMicros ?? 0), 13, 2)
        + (work === "consumed" ? cell(backlog, 17) : "")
    )
  }
  return rows
}, Effect.scoped)

const table = Effect.fnUntraced(function*(perSecond: number, { keys, nodeOptions }: Options) {
  const args = [...nodeOptions, "--expose-gc", join(import.meta.dirname, "keyTable.ts"), `${keys}`, `${perSecond}`]
  const figures: Figures = JSON.parse(execFileSync(process.execPath, args, { encoding: "utf8" }))
  const { expireMs, heapBytes, restoreMs, snapshotBytes, writeMs } = figures
  yield* Console.log(
    [perSecond, heapBytes, snapshotBytes, writeMs, restoreMs, expireMs].map((figure) => cell(figure, 13)).join("")
  )
  return { perSecond, ...figures }
})

export const bench = Effect.fnUntraced(function*(options: Options) {
  const rows = yield* commands(options)
  const titles = ["keys/s", "heap, B", "snapshot, B", "write, ms", "restore, ms", "expire, ms"]
  yield* Console.log(titles.map((title) => title.padStart(13)).join(""))
  // The first rate spreads the keys over their whole life of a day.
  return {
    rows,
    tables: yield* Effect.forEach([Math.ceil(options.keys / 86_400), 20_000], (perSecond) => table(perSecond, options))
  }
})
