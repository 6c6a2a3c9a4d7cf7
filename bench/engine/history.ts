/**
 * Measures the memory of three servers of `examples/wallet`, while a consumer copies their
 * transfers into SQL. Each tenth of the run ends when the database has all its rows.
 */
import * as Arr from "effect/Array"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { InvalidRound } from "../harness/clients.ts"
import * as Cpu from "../harness/cpu.ts"
import { nowMs } from "../harness/load.ts"
import { cell } from "../harness/table.ts"
import { type Cluster, startTitan } from "./engineCluster.ts"
import type { Memory, Request, Tally } from "./historyServer.ts"

interface Options {
  readonly transfers: number
  readonly accounts: number
  readonly nodeOptions: ReadonlyArray<string>
}

const steps = 10
const titles = ["transfers", "per second", "CPU, µs", "backlog", "copied/s", "heap, MB", "without log", "resident, MB"]
const width = 14

/** Includes the child processes, in which the servers run slow statements. */
const cpuMsOf = (pids: ReadonlyArray<number>): number => pids.reduce((total, pid) => total + Cpu.familyMs(pid), 0)

const step = Effect.fnUntraced(function*({ askEach, pids }: Cluster, from: number, to: number) {
  const ask = <A>(request: Request) => askEach<A>(() => request)
  const beganMs = nowMs()
  const cpuBeforeMs = cpuMsOf(pids)
  const tallies = yield* ask<Tally>({ work: "transfer", from, to })
  const cpuMs = cpuMsOf(pids) - cpuBeforeMs
  const seconds = (nowMs() - beganMs) / 1000
  const counts = yield* ask<number>({ work: "count", from, to })
  if (counts.some((count) => count !== to - from)) {
    return yield* new InvalidRound({
      message: `expected ${to - from} new rows, but the servers found ${counts.join()}`
    })
  }
  const memories = yield* ask<Memory>({ work: "memory" })
  // No transfers arrive after the last server has finished, so its tally shows the consumer alone.
  const [last] = tallies.toSorted((a, b) => a.restMs - b.restMs)
  const figures = {
    transfers: to,
    perSecond: (to - from) / seconds,
    cpuMicros: 1000 * cpuMs / (to - from),
    backlog: Math.max(...tallies.map(({ backlog }) => backlog)),
    copiedPerSecond: last === undefined || last.rest === 0 ? NaN : 1000 * last.rest / last.restMs,
    heapMegabytes: Math.max(...memories.map(({ heapBytes }) => heapBytes)) / 1e6,
    compactedMegabytes: Math.max(...memories.map(({ compactedBytes }) => compactedBytes)) / 1e6,
    residentMegabytes: Math.max(...memories.map(({ residentBytes }) => residentBytes)) / 1e6
  }
  yield* Console.log(Object.values(figures).map((figure) => cell(figure, width)).join(""))
  return figures
})

export const bench = Effect.fnUntraced(function*({ accounts, nodeOptions, transfers }: Options) {
  const program = join(import.meta.dirname, "historyServer.ts")
  const cluster = yield* startTitan("named", accounts, { nodeOptions: [...nodeOptions, "--expose-gc"], program })
  yield* cluster.askEach((): Request => ({ work: "open" }))
  yield* Console.log(titles.map((title) => title.padStart(width)).join(""))
  const endOf = (n: number): number => Math.round(transfers * n / steps)
  return { accounts, rows: yield* Effect.forEach(Arr.range(1, steps), (n) => step(cluster, endOf(n - 1), endOf(n))) }
})
