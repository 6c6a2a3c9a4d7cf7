/**
 * A program that is a server, runs jobs until SIGTERM, and adds some until SIGHUP. It prints each
 * job.
 *
 * Arguments: the directory of a built package, a name for its jobs, and the options of `serve`.
 */
import { once } from "node:events"
import { join } from "node:path"
import { setTimeout as sleep } from "node:timers/promises"
import { pathToFileURL } from "node:url"
import type * as Current from "../../src/promise.ts"

const [, , directory = "", name = "", options = ""] = process.argv
const { serve }: typeof Current = await import(pathToFileURL(join(directory, "dist/promise.js")).href)
const print = (line: string): void => void process.stdout.write(`${line}\n`)

const isStopped = once(process, "SIGTERM")
const adding = new AbortController()
void Promise.race([isStopped, once(process, "SIGHUP")]).then(() => adding.abort())
const titan = await serve(JSON.parse(options))
const queue = titan.queue<string>("shared")
// The lease outlasts each restart, so no job has a reason to run twice.
const working = queue.work((job) => sleep(30).then(() => print(`ran ${job}`)), { ttl: "1 minute" })
for (let number = 1; !adding.signal.aborted; number++) {
  const job = `${name}-${number}`
  const kind = [{}, { delay: 50 }, { group: "g" }][number % 3]
  // A new cluster may have no leader before the deadline.
  await queue.add(job, kind).then(() => print(`added ${job}`), (error) => print(`unknown ${job}: ${error}`))
  await sleep(100)
}
print("adds no more")
await isStopped
await titan.close({ finishWithin: "30 seconds" })
await working
