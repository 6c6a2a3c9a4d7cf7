/**
 * Measures users' state machines on three processes: commands per second with a small state, and
 * then the pauses and elections while all servers write 100 MB, and while one restores them.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { type ChildProcess, fork } from "node:child_process"
import { join, resolve } from "node:path"
import { freePorts } from "../../test/processes/LocalCluster.ts"
import * as Directory from "../harness/directory.ts"
import { cell, median } from "../harness/table.ts"
import type { Task } from "./machineServer.ts"

interface Options {
  /** The directory of a built checkout. */
  readonly titan: string
  readonly seconds: number
  readonly rounds: number
  readonly nodeOptions: ReadonlyArray<string>
}

const ask = (server: ChildProcess, task: Task): Effect.Effect<number> =>
  Effect.callback((resume) => {
    const onExit = (): void => resume(Effect.die(new Error(`a server ended during the task ${task}`)))
    server.once("exit", onExit).once("message", (figure) => {
      server.off("exit", onExit)
      resume(Effect.succeed(Number(figure)))
    }).send(task)
  })

const stop = (server: ChildProcess): Effect.Effect<void> =>
  Effect.callback((resume) => {
    if (!server.once("exit", () => resume(Effect.void)).kill("SIGKILL")) resume(Effect.void)
  })

const measure = Effect.fnUntraced(function*(kind: string, { nodeOptions, rounds, seconds, titan }: Options) {
  const parent = yield* Directory.make
  const port = yield* freePorts(3)
  const peers = Object.fromEntries([0, 1, 2].map((i) => [`n${i + 1}`, `http://127.0.0.1:${port + i}`]))
  const spawn = (id: string) => {
    const args = [resolve(titan), JSON.stringify({ kind, seconds, id, peers, directory: join(parent, id) })]
    const file = join(import.meta.dirname, "machineServer.ts")
    return Effect.acquireRelease(Effect.sync(() => fork(file, args, { execArgv: [...nodeOptions] })), stop)
  }
  const first = yield* spawn("n1")
  const servers = [first, yield* spawn("n2"), yield* spawn("n3")]
  const most = (task: Task): Effect.Effect<number> =>
    Effect.map(Effect.forEach(servers, (one) => ask(one, task), { concurrency: 3 }), (all) => Math.max(...all))
  yield* most("start")
  yield* most("shops")
  // Each server has callers, so that the figure does not depend on which one leads.
  const rate = Effect.map(
    Effect.forEach(servers, (one) => ask(one, "rate"), { concurrency: 3 }),
    (rates) => rates.reduce((sum, one) => sum + one)
  )
  yield* rate
  const commandsPerSecond = median(yield* Effect.replicateEffect(rate, rounds))
  yield* ask(first, "fillSome")
  const hashingPercent = yield* most("hashing")
  yield* ask(first, "fill")
  yield* Effect.sleep("2 seconds")
  const term = yield* most("term")
  const writeTurnMs = yield* most("snapshot")
  yield* most("shops")
  const elections = (yield* most("term")) - term
  const sizeBytes = yield* most("size")
  yield* stop(first)
  const restoreTurnMs = yield* ask(yield* spawn("n1"), "start")
  yield* Console.log(
    kind.padEnd(12) + cell(commandsPerSecond, 12) + cell(sizeBytes / 1e6, 6) + cell(writeTurnMs, 16)
      + cell(elections, 11) + cell(restoreTurnMs, 18) + hashingPercent.toFixed(1).padStart(12)
  )
  return { kind, commandsPerSecond, sizeBytes, writeTurnMs, elections, restoreTurnMs, hashingPercent }
}, Effect.scoped)

export const bench = Effect.fnUntraced(function*(options: Options) {
  yield* Console.log("machine       commands/s    MB  write turn, ms  elections  restore turn, ms  hashing, %")
  return { rows: yield* Effect.forEach(["make", "plain object"], (kind) => measure(kind, options)) }
})
