/** Three members of etcd on loopback, with which tests compare Titan. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { type ChildProcess, spawn } from "node:child_process"
import { join } from "node:path"
import { freePorts, stopped } from "../processes/LocalCluster.ts"

/** A server that clients of etcd can use. */
export interface Member {
  /** The host and port for clients. */
  readonly endpoint: string
  readonly start: Effect.Effect<void>
  /** Kills the process. */
  readonly kill: Effect.Effect<void>
  readonly pid: () => number | undefined
}

const isHealthy = (member: Member) =>
  Effect.tryPromise(async (signal) => {
    const response = await fetch(`http://${member.endpoint}/health`, { signal })
    if (!(await response.text()).includes("true")) throw new Error(`${member.endpoint} is not healthy`)
  })

/** Waits up to 20 s until all members are healthy. */
export const healthy = (members: ReadonlyArray<Member>) =>
  Effect.forEach(members, isHealthy, { discard: true }).pipe(
    Effect.retry({ schedule: Schedule.spaced(100), times: 200 }),
    Effect.orDie
  )

/** Starts the members with their data below `directory`. They are killed when the scope closes. */
export const make = Effect.fnUntraced(function*(
  directory: string,
  size = 3
): Effect.fn.Return<ReadonlyArray<Member>, never, Scope.Scope> {
  const first = yield* freePorts(6)
  const places = [0, 1, 2].slice(0, size).map((i) => ({
    name: `n${i + 1}`,
    endpoint: `127.0.0.1:${first + i}`,
    peer: `http://127.0.0.1:${first + 3 + i}`
  }))
  const members = yield* Effect.forEach(places, ({ endpoint, name, peer }) => {
    const options = {
      "name": name,
      "data-dir": join(directory, name),
      "listen-client-urls": `http://${endpoint}`,
      "advertise-client-urls": `http://${endpoint}`,
      "listen-peer-urls": peer,
      "initial-advertise-peer-urls": peer,
      // Outlasts a pause of a second. A longer timeout would raise etcd's shortest lease above 2 s.
      "election-timeout": "1300",
      "initial-cluster": places.map((one) => `${one.name}=${one.peer}`).join(",")
    }
    let child: ChildProcess | undefined
    const member: Member = {
      endpoint,
      start: Effect.sync(() => {
        child = spawn("etcd", Object.entries(options).map(([key, value]) => `--${key}=${value}`), { stdio: "ignore" })
      }),
      kill: Effect.suspend(() => stopped(child, "SIGKILL")),
      pid: () => child?.pid
    }
    return Effect.as(Effect.acquireRelease(member.start, () => member.kill), member)
  })
  yield* healthy(members)
  return members
})
