/**
 * Measures the time from the start of a node to its first linearizable answer. It has had a million
 * puts on 800,000 keys, which are mostly in a snapshot, or all in its log.
 */
import * as Console from "effect/Console"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import * as Alone from "./alone.ts"

const keys = 800_000
const valueBytes = 100
const puts = 1_000_000
const entriesBehind = 10_000

/** With default settings, a server takes a snapshot before its log has a million entries. */
const rarely = { snapshotEntries: 2 * puts, snapshotBytes: 1 << 30 }

type Source = "snapshot" | "log"

const keyOf = (n: number): string => `key/${String(n % keys).padStart(9, "0")}`

const commandOf = (n: number) => Alone.put(keyOf(n * 7919), n, valueBytes)

/** Writes the data directory of a stopped node. */
const prepare = (directory: string, source: Source) =>
  Effect.scoped(Effect.gen(function*() {
    const node = yield* Alone.start(directory, rarely)
    yield* Alone.putAll(node, { from: 0, to: puts - entriesBehind, commandOf })
    if (source === "snapshot") yield* node.takeSnapshot
    yield* Alone.putAll(node, { from: puts - entriesBehind, to: puts, commandOf })
    const { lastLogIndex, snapshot } = yield* node.status
    return { snapshotBytes: snapshot.sizeBytes, entriesBehind: lastLogIndex - snapshot.last.index }
  }))

class NoAnswer extends Data.TaggedError("NoAnswer")<{ readonly status: string }> {}

/** Reads the last written key linearizably until the node answers. */
const answer = (url: string) =>
  Effect.tryPromise({
    try: async (signal) => {
      const response = await fetch(`${url}/v1/kv/${encodeURIComponent(keyOf((puts - 1) * 7919))}`, {
        signal
      })
      const { length } = await response.bytes()
      if (response.status !== 200 || length !== valueBytes) throw new Error(String(response.status))
    },
    catch: (cause) => new NoAnswer({ status: String(cause) })
  }).pipe(Effect.retry({ schedule: Schedule.spaced("5 millis"), times: 6000 }), Effect.orDie)

interface Options {
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

const measure = Effect.fnUntraced(function*(source: Source, { nodeOptions, rounds }: Options) {
  const root = yield* Directory.make
  const prepared = yield* prepare(join(root, Alone.nodeId), source)
  yield* Console.log(
    `a snapshot of ${Alone.mib(prepared.snapshotBytes)} MiB, and ` +
      `${prepared.entriesBehind.toLocaleString("en")} entries behind it`
  )
  const args = [`--snapshot-entries=${rarely.snapshotEntries}`, `--snapshot-bytes=${rarely.snapshotBytes}`]
  const cluster = yield* LocalCluster.make({ size: 1, root, nodeOptions, args })
  const [node] = cluster.nodes
  if (node === undefined) return yield* Effect.die(new Error("a cluster of one has no node"))
  const answeredMs = []
  for (let round = 0; round < rounds; round++) {
    yield* node.stop("SIGKILL")
    const startMs = performance.now()
    yield* node.start
    yield* answer(node.url)
    answeredMs.push(Math.round(performance.now() - startMs))
  }
  yield* Console.log(`first answer after ${answeredMs.join(", ")} ms`)
  return { source, ...prepared, answeredMs }
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  return { keys, valueBytes, rows: [yield* measure("snapshot", options), yield* measure("log", options)] }
})
