/** Compares this checkout with another built one, for callers of `RaftClient` beside the leader. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { cpSync, existsSync } from "node:fs"
import { resolve } from "node:path"
import { InvalidRound } from "../harness/clients.ts"
import { cell, median } from "../harness/table.ts"
import { alone, startTitan } from "./engineCluster.ts"
import type { Round } from "./engineServer.ts"

interface Options {
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
  /** The other checkout. */
  readonly titan: string
}

const loads = [["write", 1], ["write", 1000], ["put", 1000], ["job", 64]] as const

/** Copies the load into a checkout, where it imports that version. Returns the program. */
const install = (checkout: string): string => {
  for (const file of ["engineServer.ts", "allocations.ts"]) {
    cpSync(resolve("bench/engine", file), resolve(checkout, ".titan/engine", file))
  }
  return resolve(checkout, ".titan/engine/engineServer.ts")
}

export const bench = Effect.fnUntraced(function*({ nodeOptions, rounds, seconds, titan }: Options) {
  if (resolve(titan) === resolve() || !existsSync(resolve(titan, "dist/index.js"))) {
    return yield* new InvalidRound({ message: "--vs release needs --titan DIRECTORY, another checkout after npm ci" })
  }
  const clusters = [
    yield* startTitan("named", 1, { nodeOptions, program: install(titan) }),
    yield* startTitan("named", 1, { nodeOptions })
  ]
  for (const { run, signal } of clusters) {
    for (const [operation, callers] of loads) yield* run({ operation, callers, seconds: 3, timesMin: 0 })
    yield* signal("SIGSTOP")
  }
  yield* Console.log("row            other/s    this/s  ratio")
  const rows = []
  for (const [operation, callers] of loads) {
    const round: Round = { operation, callers, seconds, timesMin: 0 }
    const rates = yield* Effect.replicateEffect(Effect.forEach(clusters, (cluster) => alone(cluster, round)), rounds)
    const [other = 0, own = 0] = clusters.map((_, i) => median(rates.map((all) => all[i] ?? 0)))
    const row = `${operation}-${callers}`
    yield* Console.log(row.padEnd(12) + cell(other, 10) + cell(own, 10) + cell(own / other, 7, 2))
    rows.push({ row, other, own })
  }
  return { rows, seconds, rounds }
})
