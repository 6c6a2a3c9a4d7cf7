/** Measures the replay of an archive, beside the cluster that wrote it. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFile } from "node:child_process"
import { join } from "node:path"
import { promisify } from "node:util"
import { Archive } from "../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../src/features/archive/places/ArchiveLocation.ts"
import * as HistoryChoice from "../../src/features/archive/reading/HistoryChoice.ts"
import * as Periods from "../../src/features/archive/reading/Periods.ts"
import { InvalidRound } from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import { cell } from "../harness/table.ts"
import type { Round, Tally } from "./bankServer.ts"
import { startTitan } from "./engineCluster.ts"
import type { Figures, Task } from "./replayProcess.ts"

interface Options {
  readonly commands: number
  readonly nodeOptions: ReadonlyArray<string>
}

/** Waits until the archive has a snapshot, and the entries up to `index`. */
const awaitArchived = (archive: string, index: number) =>
  Archive.use(HistoryChoice.only).pipe(
    Effect.filterOrFail(
      (listing) => Periods.of(listing).some(({ last }) => last >= index),
      () => new InvalidRound({ message: `the archive has not reached entry ${index}` })
    ),
    Effect.retry({ schedule: Schedule.spaced(200), times: 300 }),
    Effect.provide(ArchiveLocation.layer(archive))
  )

const write = Effect.fnUntraced(function*(archive: string, { commands, nodeOptions }: Options) {
  // The state has its full size after a tenth, so that later growth of the heap is the replay's.
  const accounts = Math.min(100_000, Math.floor(commands / 10))
  const program = join(import.meta.dirname, "bankServer.ts")
  const { askEach } = yield* startTitan("named", accounts, { archive, nodeOptions, program })
  const run = (work: Round["work"]) =>
    askEach<Tally>((i): Round => ({ work, load: Math.floor((1000 + i) / 3), seconds: 0, callsMin: commands }))
  yield* askEach(() => ({ work: "total" }))
  yield* awaitArchived(archive, 0)
  const beganMs = performance.now()
  const tallies = [...yield* run("open"), ...yield* run("write")]
  const perSecond = 1000 * commands / (performance.now() - beganMs)
  yield* awaitArchived(archive, Math.max(...yield* askEach<number>(() => ({ work: "committed" }))))
  return { perSecond, cents: tallies.reduce((sum, { cents }) => sum + cents, 0) }
}, Effect.scoped)

/** A new process keeps the heap free of all else. */
const replay = (task: Task, { nodeOptions }: Options): Effect.Effect<Figures> =>
  Effect.promise(async (signal) => {
    const args = [...nodeOptions, "--expose-gc", join(import.meta.dirname, "replayProcess.ts"), JSON.stringify(task)]
    return JSON.parse((await promisify(execFile)(process.execPath, args, { signal })).stdout)
  })

export const bench = Effect.fnUntraced(function*(options: Options) {
  const { commands } = options
  const archive = yield* Directory.make
  const { cents, perSecond } = yield* write(archive, options)
  yield* Console.log("                commands/s  ratio  heap after a tenth, MB  at the end  buffers, MB  at the end")
  yield* Console.log("cluster".padEnd(16) + cell(perSecond, 10))
  const rows = []
  for (const upgrade of [false, true]) {
    const figures = yield* replay({ archive, commands, cents, upgrade }, options)
    const { end, tenth } = figures
    yield* Console.log(
      (upgrade ? "with upgrade" : "replay").padEnd(16) + cell(figures.perSecond, 10)
        + cell(figures.perSecond / perSecond, 7, 2) + cell(tenth.heapUsed / 1e6, 24, 1) +
        cell(end.heapUsed / 1e6, 12, 1)
        + cell(tenth.arrayBuffers / 1e6, 13, 1) + cell(end.arrayBuffers / 1e6, 12, 1)
    )
    rows.push({ upgrade, ...figures })
  }
  return { commands, clusterPerSecond: perSecond, rows }
})
