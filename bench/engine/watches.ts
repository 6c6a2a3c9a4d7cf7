/**
 * Measures the processor time of a command on one server with 1,000 streams on ten queries. Each
 * command changes the answer of 100 streams, and the next one waits until all have looked.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { join, resolve } from "node:path"
import { promisify } from "node:util"
import { freePorts } from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import { cell } from "../harness/table.ts"
import type { Figures, Options as ProcessOptions } from "./watchesProcess.ts"

interface Options {
  /** The directory of a built checkout. */
  readonly titan: string
  readonly nodeOptions: ReadonlyArray<string>
}

const rows = [{ query: "cheap", work: 0 }, { query: "costly", work: 1_000_000 }]

const measure = Effect.fnUntraced(function*({ query, work }: typeof rows[number], { nodeOptions, titan }: Options) {
  const options: ProcessOptions = {
    streams: 1000,
    queries: 10,
    work,
    commands: 10,
    port: yield* freePorts(1),
    directory: yield* Directory.make
  }
  const args = [...nodeOptions, join(import.meta.dirname, "watchesProcess.ts"), resolve(titan), JSON.stringify(options)]
  const { stdout } = yield* Effect.promise((signal) => promisify(execFile)(process.execPath, args, { signal }))
  const figures: Figures = JSON.parse(stdout)
  yield* Console.log(
    query.padEnd(8) + cell(figures.cpuMsPerQuery, 18, 2) + cell(figures.cpuMsPerCommand, 20, 1) +
      cell(figures.runsPerCommand, 21)
  )
  return { query, ...figures }
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  yield* Console.log("query     CPU ms per query  CPU ms per command  queries per command")
  return { rows: yield* Effect.forEach(rows, (row) => measure(row, options)) }
})
