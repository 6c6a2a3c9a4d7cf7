/** A program with an embedded server, which follows the orders of `main.ts`. */
import assert from "node:assert"
import { Buffer } from "node:buffer"
import { readdirSync, statSync } from "node:fs"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { writeHeapSnapshot } from "node:v8"
import { connect, serve } from "../../src/promise.ts"
import { heldMemory } from "../heldMemory.ts"
import * as Features from "./features.ts"
import type { Sample } from "./trend.ts"

export interface Place {
  readonly id: string
  readonly peers: Readonly<Record<string, string>>
  readonly directory: string
  readonly etcdListen: string
}

const place: Place = JSON.parse(process.argv[2] ?? "")
const deadlineMs = 60_000
const pauseMs = 100
const concurrency = 4

process.on("disconnect", () => process.exit())

// Small limits let everything that may grow reach its limit early.
const titan = await serve({
  ...place,
  historyBytesMax: 256 << 10,
  logSegmentBytes: 256 << 10,
  logTailEntries: 100,
  sessions: 100,
  electionTimeoutMs: "3000-6000",
  client: { deadlineMs },
  logLevel: "error",
  machines: {
    latest: {
      initial: { round: 0 },
      apply: (state: { round: number }, round: number) => state.round = round,
      query: (state: { round: number }) => state.round
    }
  },
  databases: {
    shop: { migrations: { "1_tables": "create table state (name primary key, round)" } }
  }
})

let uses: ReadonlyArray<Features.Use> | undefined
let round = 0

/** SQLite's WAL counts only beyond this size, because it grows for minutes between checkpoints. */
const walBytes = 16 << 20

/**
 * Leaves out the history of rows, in its file and in the snapshot. It needs days to reach its
 * limit, which no setting changes.
 */
const diskBytes = (): number => {
  const sizeOf = (name: string): number => statSync(join(place.directory, name), { throwIfNoEntry: false })?.size ?? 0
  const names = readdirSync(place.directory, { recursive: true, encoding: "utf8" })
  const counted = (name: string): number => Math.max(0, sizeOf(name) - (name.endsWith("-wal") ? walBytes : 0))
  return names.reduce((sum, name) => sum + counted(name), 0) - 2 * sizeOf("sql/shop.db-changes")
}

const run = async (use: Features.Use): Promise<void> => {
  const timer = setTimeout(() => assert.fail(`this request does not end: ${String(use)}`), 2 * deadlineMs)
  await Features.retried(() => use(round))
  clearTimeout(timer)
  // A program's own buffers use up Node's pool, so each slice that Titan keeps holds a slab.
  for (let i = 0; i < 4; i++) Buffer.allocUnsafe(Buffer.poolSize / 4)
}

const orders = {
  work: async (ms: number): Promise<void> => {
    uses ??= [
      ...Features.ofClient(titan, place.id),
      ...Features.ofClient(connect({ endpoints: [titan.url], deadlineMs }), `${place.id}-client`),
      ...Features.ofServer(titan.url, `http://${place.etcdListen}`)
    ]
    for (const endMs = performance.now() + ms; performance.now() < endMs; round++) {
      const waiting = uses.values()
      await Promise.all(Array.from({ length: concurrency }, async () => {
        for (const use of waiting) await Promise.all([run(use), sleep(pauseMs)])
      }))
    }
  },

  /** Takes a snapshot first, so that the log has the same length in each sample. */
  measure: async (): Promise<Sample> => {
    await Features.request(`${titan.url}/v1/snapshot`, "POST")
    await sleep(500)
    const handles = readdirSync("/dev/fd").length + process.getActiveResourcesInfo().length
    return { ...heldMemory(), handles, disk: diskBytes(), rounds: round }
  },

  writeHeap: (): string => writeHeapSnapshot(`${place.directory}.heapsnapshot`)
}

export type Orders = typeof orders

process.on("message", async ([name, ms]: [keyof Orders, number]) => process.send?.([await orders[name](ms)]))
await titan.database("shop").all("select * from state")
process.send?.([])
