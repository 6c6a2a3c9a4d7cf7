/** Measures three processes that each run one server of several independent clusters. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { resolve } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Cpu from "../harness/cpu.ts"
import { cell } from "../harness/table.ts"
import { startCluster } from "./engineCluster.ts"
import type { Place } from "./groupsServer.ts"

interface Options {
  readonly seconds: number
  readonly nodeOptions: ReadonlyArray<string>
}

/** The callers in each process, for all its groups together. */
const callers = 64
const warmUpSeconds = 3

const sum = (values: ReadonlyArray<number | null>): number =>
  values.reduce<number>((total, value) => total + (value ?? 0), 0)

const measure = Effect.fnUntraced(function*(groups: number, { nodeOptions, seconds }: Options) {
  const firstPort = yield* LocalCluster.freePorts(3 * groups)
  const { askAll, pids } = yield* startCluster((directory, own, all) => {
    const place: Place = { groups, firstPort, id: `n${all.indexOf(own)}`, directory }
    return [process.execPath, ...nodeOptions, resolve("bench/engine/groupsServer.ts"), JSON.stringify(place)]
  })
  const write = (length: number) => askAll({ operation: "write", callers, seconds: length, timesMin: callers })

  // Returns once every group has a leader.
  yield* write(0)
  const megabytes = sum(pids.map(Cpu.peakMegabytes)) / pids.length
  yield* write(warmUpSeconds)
  const commandsPerSecond = sum(yield* write(seconds))
  yield* Effect.sleep("1 second")
  const [, cpuMs] = yield* Cpu.during(pids, Effect.sleep(1000 * seconds))
  const idlePercent = sum(cpuMs) / pids.length / (10 * seconds)

  yield* Console.log(cell(groups, 6) + cell(megabytes, 14) + cell(idlePercent, 18, 1) + cell(commandsPerSecond, 12))
  return { groups, megabytes, idlePercent, commandsPerSecond }
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  yield* Console.log("groups  MB a process  idle % of a core  commands/s")
  return { callers, rows: yield* Effect.forEach([1, 4, 8], (groups) => measure(groups, options)) }
})
