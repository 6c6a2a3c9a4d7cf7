/**
 * Counts the calls of JavaScript functions for one request, in its client and in three servers.
 * Counts show gains of a few percent, which times on a shared machine hide.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { type ChildProcess, fork } from "node:child_process"
import { join } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import * as Bytes from "../engine/bytes.ts"
import * as Directory from "../harness/directory.ts"
import * as Table from "../harness/table.ts"
import type { Counts, Order } from "./countedProcess.ts"

const warmUpTimes = 100
const times = 1000

/** Sends `order`, if there is one, and returns the next message of the process. */
const answerOf = <A>(child: ChildProcess, order?: Order): Effect.Effect<A> =>
  Effect.callback((resume) => {
    const onExit = (): void => resume(Effect.die(new Error("a process of the benchmark has ended")))
    child.once("exit", onExit).once("message", (message) => {
      child.off("exit", onExit)
      resume(Effect.succeed(message as A))
    })
    if (order !== undefined) child.send(order)
  })

const start = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => fork(join(import.meta.dirname, "countedProcess.ts"), args, { stdio: "ignore" })),
    (started) => LocalCluster.stopped(started, "SIGKILL")
  )
  return { child, requests: yield* answerOf<ReadonlyArray<string>>(child) }
})

/** Returns the calls of one request in these processes, with the largest files first. */
const perRequest = (processes: ReadonlyArray<Counts>): { calls: number; files: Counts } => {
  const sums = new Map<string, number>()
  for (const [file, count] of processes.flatMap((counts) => Object.entries(counts))) {
    sums.set(file, (sums.get(file) ?? 0) + count / times)
  }
  const largest = [...sums].filter(([, count]) => count >= 1).toSorted(([, a], [, b]) => b - a)
  return {
    calls: [...sums.values()].reduce((sum, count) => sum + count, 0),
    files: Object.fromEntries(largest.map(([file, count]) => [file, Math.round(count)]))
  }
}

const countCalls = Effect.gen(function*() {
  const root = yield* Directory.make
  const port = yield* LocalCluster.freePorts(3)
  const ids = ["n1", "n2", "n3"]
  const peers = JSON.stringify(Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${port + i}`])))
  const servers = yield* Effect.forEach(ids, (id) => start(peers, id, join(root, id)), { concurrency: 3 })
  const client = yield* start(peers)
  const count = Effect.fnUntraced(function*(order: Order) {
    const own = yield* answerOf<Counts>(client.child, order)
    const theirs = yield* Effect.forEach(servers, ({ child }) => answerOf<Counts>(child, { ...order, times: 0 }), {
      concurrency: 3
    })
    // The leader is the server with the most work.
    const sorted = theirs.toSorted((a, b) => perRequest([b]).calls - perRequest([a]).calls)
    return { client: perRequest([own]), leader: perRequest(sorted.slice(0, 1)), followers: perRequest(sorted.slice(1)) }
  })
  yield* Console.log(`${"".padEnd(24)}     calls    client    leader followers`)
  const measure = Effect.fnUntraced(function*(request: string) {
    yield* count({ request, times: warmUpTimes })
    const roles = yield* count({ request, times })
    const parts = Object.values(roles).map(({ calls }) => calls)
    const calls = parts.reduce((sum, part) => sum + part, 0)
    yield* Console.log(request.padEnd(24) + [calls, ...parts].map((part) => Table.cell(part, 10)).join(""))
    return { request, calls, ...roles }
  })
  return { rows: yield* Effect.forEach(client.requests, measure) }
})

export const bench = Effect.zipWith(
  Effect.scoped(countCalls),
  Bytes.bench,
  ({ rows }, bytes) => ({ rows, bytes: bytes.rows })
)
