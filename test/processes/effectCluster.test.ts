/**
 * Runs the example of Effect Cluster on three machines, and kills one of them.
 *
 * @module-tag long/faults
 */
import { it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcess, spawn } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { freePorts, status, stopped } from "./LocalCluster.ts"

const leaderAt = (port: number) =>
  Effect.flatMap(status(`http://127.0.0.1:${port}`), ({ leader }) => Effect.fromNullishOr(leader?.id))

const until = (isSo: () => boolean) => Effect.repeat(Effect.delay(Effect.sync(isSo), 100), { until: (is) => is })

/** Three copies of the program, each in a process of its own. */
class Machines {
  readonly #directory = mkdtempSync(join(tmpdir(), "titan-cluster-"))
  readonly #processes = new Map<string, ChildProcess>()
  readonly #firstPort: number
  output = ""

  constructor(firstPort: number) {
    this.#firstPort = firstPort
  }

  start(id: string): void {
    const program = resolve(import.meta.dirname, "../../examples/cluster.ts")
    const child = spawn(process.execPath, ["-C", "titan-source", program, id, String(this.#firstPort)], {
      cwd: this.#directory,
      stdio: ["ignore", "pipe", "ignore"]
    })
    child.stdout.setEncoding("utf8").on("data", (text) => this.output += text)
    this.#processes.set(id, child)
  }

  kill(id: string): Effect.Effect<unknown> {
    return stopped(this.#processes.get(id), "SIGKILL")
  }

  get leader(): Effect.Effect<string> {
    return Effect.firstSuccessOf([0, 1, 2].map((i) => leaderAt(this.#firstPort + i))).pipe(
      Effect.retry(Schedule.spaced(200)),
      Effect.orDie
    )
  }

  /** The numbers of the orders to which something has happened. */
  orders(what: string): ReadonlySet<number> {
    return new Set(Array.from(this.output.matchAll(new RegExp(`order (\\d+): ${what}`, "g")), ([, id]) => Number(id)))
  }

  get close(): Effect.Effect<void> {
    return Effect.andThen(
      Effect.forEach(this.#processes.keys(), (id) => this.kill(id), { concurrency: "unbounded" }),
      Effect.sync(() => rmSync(this.#directory, { recursive: true }))
    )
  }
}

it.live("every order is shipped, although the leader is killed", () =>
  Effect.gen(function*() {
    const machines = yield* Effect.acquireRelease(
      Effect.map(freePorts(6), (port) => new Machines(port)),
      (machines) => machines.close
    )
    for (const id of ["n1", "n2", "n3"]) machines.start(id)
    yield* until(() => machines.orders("shipped").size >= 3)
    const leader = yield* machines.leader
    const before = machines.orders("taken")
    yield* machines.kill(leader)
    yield* until(() => [...before].every((order) => machines.orders("shipped").has(order)))
    const soFar = machines.orders("shipped").size
    yield* until(() => machines.orders("shipped").size > soFar + 5)
    machines.output = ""
    machines.start(leader)
    yield* until(() => machines.output.includes(`shipped by ${leader}`))
  }), 180_000)
