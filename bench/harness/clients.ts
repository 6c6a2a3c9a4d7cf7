/**
 * The processes that put load on a cluster (`client.ts`), which are reused for all rounds of a
 * benchmark.
 */
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { spawn } from "node:child_process"
import { on } from "node:events"
import { resolve } from "node:path"
import type { Round } from "./client.ts"
import { Latencies, type Percentiles } from "./load.ts"
import type { Outcome } from "./rounds.ts"

/** A round has no valid result, for example because the leader changed. */
export class InvalidRound extends Data.TaggedError("InvalidRound")<{ readonly message: string }> {}

/** The combined results of all client processes. */
export interface Reading extends Percentiles {
  readonly operations: number
  readonly perSecond: number
  /** Processor time of all client processes per operation. */
  readonly cpuMicros: number
}

/** Gives one process a round, and waits for its result. */
export type Client<R = Round> = (round: R) => Effect.Effect<Outcome, InvalidRound>

/**
 * Starts a process that answers rounds. All that it prints, such as the log of its server, goes to
 * standard error. It is killed when the scope closes.
 */
export const start = <R = Round>(
  nodeOptions: ReadonlyArray<string>,
  program: ReadonlyArray<string> = ["bench/harness/client.ts"]
): Effect.Effect<Client<R> & { readonly pid: number }, never, Scope.Scope> =>
  Effect.gen(function*() {
    const [file = "", ...args] = program
    const child = yield* Effect.acquireRelease(
      Effect.sync(() =>
        spawn(process.execPath, [...nodeOptions, resolve(file), ...args], { stdio: ["pipe", 2, 2, "ipc"] })
      ),
      (process) => Effect.sync(() => void process.kill("SIGKILL"))
    )
    const answers = on(child, "message", { close: ["disconnect"] })
    const client: Client<R> = (round) =>
      Effect.promise(() => {
        child.stdin?.write(`${JSON.stringify(round)}\n`)
        return answers.next()
      }).pipe(Effect.flatMap(({ done, value }) =>
        done === true
          ? Effect.fail(new InvalidRound({ message: "the client has ended" }))
          : Effect.succeed(value[0])
      ))
    return Object.assign(client, { pid: child.pid ?? 0 })
  })

/** Returns the part of client `i` if `of` clients share `count`. */
export const share = (count: number, of: number, i: number): number => Math.floor(count / of) + (i < count % of ? 1 : 0)

/**
 * Runs the same load on all `clients` and measures it at the same time. Each has its share of the
 * connections and of the requests in flight.
 */
export const run = Effect.fnUntraced(function*(
  clients: ReadonlyArray<Client>,
  warmupSeconds: number,
  round: Omit<Round, "measureAtMs">
) {
  const measureAtMs = Date.now() + 1000 * warmupSeconds
  const busy = clients.slice(0, Math.min(clients.length, round.inFlight))
  const outcomes = yield* Effect.forEach(busy, (client, i) =>
    client({
      ...round,
      measureAtMs,
      connections: share(round.connections, busy.length, i),
      inFlight: share(round.inFlight, busy.length, i),
      ...(round.rate === undefined ? {} : { rate: round.rate / busy.length })
    }), { concurrency: "unbounded" })
  return yield* combine(outcomes)
})

/** Adds up the results of processes that ran at the same time. */
export const combine = Effect.fnUntraced(function*(outcomes: ReadonlyArray<Outcome>) {
  const loads = outcomes.flatMap((outcome) => "problem" in outcome ? [] : [outcome])
  const problem = outcomes.find((outcome) => "problem" in outcome)
  if (problem !== undefined && "problem" in problem) return yield* new InvalidRound({ message: problem.problem })
  const operations = loads.reduce((sum, load) => sum + load.operations, 0)
  return {
    operations,
    perSecond: loads.reduce((sum, load) => sum + load.perSecond, 0),
    cpuMicros: 1000 * loads.reduce((sum, load) => sum + load.cpuMs, 0) / operations,
    ...Latencies.of(loads.flatMap((load) => load.latencies)).percentiles
  } satisfies Reading
})
