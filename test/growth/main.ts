/**
 * Runs all features at a low rate on three embedded servers with constant data, and fails if their
 * heap, buffers, handles or disk keep growing. `GROWTH_MINUTES` sets the time of the load.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcess, fork } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { freePorts } from "../processes/LocalCluster.ts"
import { request } from "./features.ts"
import type { Orders, Place } from "./program.ts"
import { growing, type Sample } from "./trend.ts"

const minutes = Number(process.env["GROWTH_MINUTES"] ?? 3.5)
if (!(minutes > 0 && minutes < 100_000)) throw new Error("GROWTH_MINUTES must be a positive number, such as 60")

const sampleCount = 12
const workMs = Math.ceil(minutes * 60_000 / sampleCount)
const ids = ["n1", "n2", "n3"]
const root = mkdtempSync(join(tmpdir(), "titan-growth-"))
const port = await Effect.runPromise(freePorts(2 * ids.length))
const peers = Object.fromEntries(ids.map((id, i) => [id, `http://127.0.0.1:${port + i}`]))

/** Compiled code would let the heap grow for many minutes. */
const execArgv = ["--no-opt", "--no-maglev", "--no-sparkplug", "--no-lazy-feedback-allocation"]

const servers = ids.map((id, i) => {
  const place: Place = { id, peers, directory: join(root, id), etcdListen: `127.0.0.1:${port + ids.length + i}` }
  const child = fork(join(import.meta.dirname, "program.ts"), [JSON.stringify(place)], { execArgv })
  child.on("exit", () => {
    if (!child.killed) throw new Error(`${id} has stopped; its files are in ${root}`)
  })
  return { id, child, samples: new Array<Sample>() }
})

const order = async <N extends keyof Orders>(child: ChildProcess, name: N): Promise<Awaited<ReturnType<Orders[N]>>> => {
  child.send([name, workMs])
  const [[result]] = await once(child, "message", { signal: AbortSignal.timeout(workMs + 300_000) })
  return result
}

const megabytes = (bytes: number): string => `${(bytes / 1e6).toFixed(1)} MB`

const shown = ({ buffers, disk, handles, heap, rounds }: Sample): string =>
  `${rounds} rounds, heap ${megabytes(heap)}, buffers ${megabytes(buffers)}, ${handles} handles, disk ${
    megabytes(disk)
  }`

await Promise.all(servers.map(({ child }) => once(child, "message")))
for (let i = 0; i < sampleCount; i++) {
  // Each server leads in turn, so that the remains of a leadership show too.
  const transfer = () => request(`${peers["n1"]}/v1/leadership`, "POST", { to: ids[i % ids.length] })
  await Effect.runPromise(Effect.retry(Effect.tryPromise(transfer), { schedule: Schedule.spaced(100), times: 300 }))
  await Promise.all(servers.map(({ child }) => order(child, "work")))
  await Promise.all(servers.map(async ({ child, id, samples }) => {
    const sample = await order(child, "measure")
    samples.push(sample)
    process.stdout.write(`${id}: ${shown(sample)}\n`)
  }))
}

for (const { child, id, samples } of servers) {
  const problems = growing(samples)
  if (problems.length === 0) continue
  process.stderr.write(`${id}: ${problems.join(", ")}; see ${await order(child, "writeHeap")}\n`)
  process.exitCode = 1
}
for (const { child } of servers) child.kill("SIGKILL")
await Promise.all(servers.map(({ child }) => once(child, "exit")))
if (process.exitCode === undefined) rmSync(root, { recursive: true, force: true, maxRetries: 5 })
