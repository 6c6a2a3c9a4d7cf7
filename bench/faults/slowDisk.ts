/**
 * Slows one disk of three while a client makes one put after another, with default timeouts.
 * Compares the time of a put before the fault with its time from five seconds after it.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"

interface Options {
  readonly seconds: number
  readonly nodeOptions: ReadonlyArray<string>
}

interface Fault {
  readonly disk: "leader" | "follower"
  readonly delayMs: number
}

const faults: ReadonlyArray<Fault> = (["leader", "follower"] as const)
  .flatMap((disk) => [20, 300, Infinity].map((delayMs) => ({ disk, delayMs })))

const recoverySeconds = 5
const value = new Uint8Array(256)

/** Makes puts for some time. Failed puts count in the times too. */
const putFor = Effect.fnUntraced(function*(store: KeyValueClient.Service, seconds: number) {
  const timesMs: Array<number> = []
  let failed = 0
  for (const endMs = performance.now() + 1000 * seconds; performance.now() < endMs;) {
    const startMs = performance.now()
    if (yield* Effect.isFailure(store.put(`k${timesMs.length % 100}`, value))) failed++
    timesMs.push(performance.now() - startMs)
  }
  return { p50Ms: Table.median(timesMs), longestMs: timesMs.reduce((a, b) => Math.max(a, b), 0), failed }
})

const measure = Effect.fnUntraced(function*({ delayMs, disk }: Fault, { nodeOptions, seconds }: Options) {
  const cluster = yield* LocalCluster.make({
    size: 3,
    root: yield* Directory.make,
    nodeOptions: [...nodeOptions, "--import", import.meta.resolve("../../test/processes/slowDisk.ts")],
    envOf: () => ({ SLOW_DISK_MS: String(delayMs) })
  })
  yield* Effect.orDie(cluster.leader)
  return yield* Effect.gen(function*() {
    const store = KeyValueClient.make(yield* RaftClient)
    // Cold servers would make the normal time look longer.
    yield* putFor(store, 2 * seconds)
    const before = yield* putFor(store, seconds)

    const leader = yield* Effect.orDie(cluster.leader)
    const pid = (disk === "leader" ? leader : cluster.nodes.find((node) => node !== leader))?.pid()
    if (pid === undefined) return yield* Effect.die(new Error(`the ${disk} has not started`))
    process.kill(pid, "SIGUSR2")
    const during = yield* putFor(store, recoverySeconds)
    const after = yield* putFor(store, seconds)
    return {
      row: `${disk}-${delayMs === Infinity ? "hung" : `${delayMs}ms`}`,
      beforeMs: before.p50Ms,
      afterMs: after.p50Ms,
      ratio: after.p50Ms / before.p50Ms,
      longestMs: Math.max(during.longestMs, after.longestMs),
      failed: during.failed + after.failed
    }
  }).pipe(Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls })))
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  yield* Console.log(`slow disk       p50 ms before  after ${recoverySeconds} s    ratio  longest ms  failed`)
  const rows = yield* Effect.forEach(faults, (fault) =>
    Effect.tap(measure(fault, options), (figures) => {
      const cells = [
        figures.row.padEnd(15),
        Table.cell(figures.beforeMs, 13, 2),
        Table.cell(figures.afterMs, 10, 2),
        Table.cell(figures.ratio, 8, 2),
        Table.cell(figures.longestMs, 11),
        Table.cell(figures.failed, 7)
      ]
      return Console.log(cells.join(" "))
    }))
  return { seconds: options.seconds, rows }
})
