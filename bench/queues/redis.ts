/** A Redis server on loopback that syncs every write before it acknowledges it, as Titan does. */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn, spawnSync } from "node:child_process"
import { mkdirSync } from "node:fs"
import { join } from "node:path"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"

export class Missing extends Data.TaggedError("Missing")<{ readonly message: string }> {}

const needed = "--vs bullmq needs the Debian package redis-server: " +
  "apt-get install --no-install-recommends redis-server"

/** Starts a server with its data below `directory`. It ends when the scope closes. */
export const make = Effect.fnUntraced(function*(directory: string) {
  const version = /v=(\S+)/.exec(spawnSync("redis-server", ["--version"], { encoding: "utf8" }).stdout ?? "")?.[1]
  if (version === undefined) return yield* new Missing({ message: needed })
  const data = join(directory, "redis")
  mkdirSync(data)
  const port = yield* LocalCluster.freePorts(1)
  const settings = { port, bind: "127.0.0.1", dir: data, appendonly: "yes", appendfsync: "always", save: "" }
  const args = Object.entries(settings).flatMap(([name, value]) => [`--${name}`, String(value)])
  yield* Effect.acquireRelease(
    Effect.sync(() => spawn("redis-server", args, { stdio: "ignore" })),
    (child) => LocalCluster.stopped(child, "SIGKILL")
  )
  const isReady = Effect.suspend(() =>
    spawnSync("redis-cli", ["-p", String(port), "ping"], { encoding: "utf8" }).stdout.includes("PONG")
      ? Effect.void
      : Effect.fail(new Missing({ message: "Redis did not start within 20 s" }))
  )
  yield* Effect.retry(isReady, { schedule: Schedule.spaced(100), times: 200 })
  return { port, version }
})
