/**
 * Measures the memory and disk space used after 1,000,000 puts on 1,000 keys. With default settings
 * the node takes snapshots by itself, so neither its log nor its data directory grows with the
 * number of puts.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { getHeapStatistics, setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import type { Limit } from "../../src/services/status/Limit.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"
import * as Alone from "./alone.ts"

const puts = 1_000_000
const keys = 1_000
const valueBytes = 100
const percents = [0, 10, 50, 100]

const commandOf = (n: number) => Alone.put(`key-${n % keys}`, n, valueBytes)

setFlagsFromString("--expose-gc")
const collect: () => void = runInNewContext("gc")

const width = 10

/** Returns sizes in bytes. `heap`, `buffers`, `V8 spare` and `other` add up to `RSS`. */
const sizesOf = (limits: ReadonlyArray<Limit>, directory: string) => {
  // The figures then show memory in use, and not the time since the last collection.
  collect()
  collect()
  const used = (name: Limit["name"]): number => limits.find((limit) => limit.name === name)?.used ?? 0
  const { external, heapUsed, rss } = process.memoryUsage()
  const heapResident = getHeapStatistics().total_physical_size
  return {
    "disk": Directory.bytesOf(directory),
    "history": used("history-bytes"),
    "log": used("log-bytes"),
    "heap": heapUsed,
    "buffers": external,
    "V8 spare": heapResident - heapUsed,
    "other": rss - heapResident - external,
    "RSS": rss
  }
}

export const bench = Effect.gen(function*() {
  const directory = yield* Directory.make
  const node = yield* Alone.start(directory)
  yield* Console.log(
    `one node, ${puts.toLocaleString("en")} puts on ${keys.toLocaleString("en")} keys, ${valueBytes}-byte values, ` +
      "default settings, sync on"
  )
  yield* Console.log("sizes in MiB; the history and the log are parts of the heap and the buffers")
  const headings = ["puts", "entries", ...Object.keys(sizesOf([], directory)), "seconds"]
  yield* Console.log(headings.map((heading) => heading.padStart(width)).join(""))
  const rows = []
  const startMs = performance.now()
  let from = 0
  for (const percent of percents) {
    const to = puts * percent / 100
    yield* Alone.putAll(node, { from, to, commandOf })
    from = to
    const secondsSoFar = (performance.now() - startMs) / 1000
    const { lastLogIndex, limits = [], prevLogIndex } = yield* node.status
    const logEntries = lastLogIndex - prevLogIndex
    const bytes = sizesOf(limits, directory)
    rows.push({ percent, puts: to, logEntries, bytes, seconds: secondsSoFar })
    const figures = [to, logEntries, ...Object.values(bytes).map((size) => size / 2 ** 20), secondsSoFar]
    yield* Console.log(figures.map((figure) => Table.cell(figure, width)).join(""))
  }
  return { keys, valueBytes, rows }
})
