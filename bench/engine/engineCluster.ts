/** Starts three servers that answer rounds, as `engineServer.ts` does. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import { join, resolve } from "node:path"
import { createInterface } from "node:readline"
import * as LocalCluster from "../../test/processes/LocalCluster.ts"
import { InvalidRound } from "../harness/clients.ts"
import * as Directory from "../harness/directory.ts"
import type { Place, Round } from "./engineServer.ts"

export interface Cluster {
  readonly pids: ReadonlyArray<number>
  /** Returns the calls per second of a round. */
  readonly run: (round: Round) => Effect.Effect<number, InvalidRound>
  /** Returns the answer of each server. */
  readonly askAll: (round: Round) => Effect.Effect<ReadonlyArray<number | null>, InvalidRound>
  /** Sends each server its own request, for programs with other rounds. */
  readonly askEach: <A>(requestOf: (index: number) => object) => Effect.Effect<ReadonlyArray<A>, InvalidRound>
  readonly signal: (signal: "SIGSTOP" | "SIGCONT") => Effect.Effect<void>
}

const startServer = Effect.fnUntraced(function*([program = "", ...args]: ReadonlyArray<string>) {
  const child = yield* Effect.acquireRelease(
    Effect.sync(() => spawn(program, args, { stdio: ["pipe", "pipe", "inherit"] })),
    (started) => LocalCluster.stopped(started, "SIGKILL")
  )
  // Ignores EPIPE, because the end of the output reports that the server has ended.
  child.stdin.on("error", () => {})
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  const ask = Effect.fnUntraced(function*<A>(request: object): Effect.fn.Return<A, InvalidRound> {
    child.stdin.write(`${JSON.stringify(request)}\n`)
    const { done, value } = yield* Effect.promise(() => lines.next())
    if (done !== true) return JSON.parse(value)
    return yield* new InvalidRound({ message: `a server of ${program} has ended; see its error above, and run again` })
  })
  return { ask, child }
})

/** Repeats a request that only a leader answers, until one does. */
export const fromLeader = <A>(
  ask: Effect.Effect<ReadonlyArray<A | null>, InvalidRound>
): Effect.Effect<A, InvalidRound> =>
  ask.pipe(
    Effect.map((answers) => answers.find((answer) => answer !== null)),
    Effect.repeat({ until: (answer) => answer !== undefined, schedule: Schedule.spaced(100), times: 300 }),
    Effect.filterOrFail((answer) => answer !== undefined, () => new InvalidRound({ message: "no server leads" }))
  )

export const startCluster = Effect.fnUntraced(function*(
  commandOf: (directory: string, own: string, all: ReadonlyArray<string>) => ReadonlyArray<string>
) {
  const root = yield* Directory.make
  const port = yield* LocalCluster.freePorts(3)
  const addresses = [0, 1, 2].map((i) => `127.0.0.1:${port + i}`)
  const servers = yield* Effect.forEach(
    addresses,
    (own, i) => startServer(commandOf(join(root, `${i}`), own, addresses))
  )
  const askEach = <A>(requestOf: (index: number) => object): Effect.Effect<ReadonlyArray<A>, InvalidRound> =>
    Effect.forEach(servers, ({ ask }, i) => ask<A>(requestOf(i)), { concurrency: 3 })
  const askAll: Cluster["askAll"] = (round) => askEach(() => round)
  const signal: Cluster["signal"] = (name) => Effect.sync(() => servers.forEach(({ child }) => child.kill(name)))
  const run: Cluster["run"] = (round) => fromLeader(askAll(round))
  const pids = servers.flatMap(({ child }) => child.pid ?? [])
  return { askAll, askEach, pids, run, signal } satisfies Cluster
})

/** Wakes a stopped cluster for one round. It may need an election first. */
export const alone = ({ run, signal }: Cluster, round: Round): Effect.Effect<number, InvalidRound> =>
  Effect.andThen(signal("SIGCONT"), Effect.ensuring(Effect.delay(run(round), "2 seconds"), signal("SIGSTOP")))

interface Options {
  readonly nodeOptions: ReadonlyArray<string>
  readonly program?: string
  readonly archive?: string
}

const idOf = (address: string): string => `n${address.split(":")[1]}`

export const startTitan = (
  kind: Place["kind"],
  accounts: number,
  { archive, nodeOptions, program = resolve("bench/engine/engineServer.ts") }: Options
) =>
  startCluster((directory, own, all) => {
    const peers = Object.fromEntries(all.map((address) => [idOf(address), `http://${address}`]))
    const place: Place = { kind, accounts, id: idOf(own), peers, directory, archive }
    return [process.execPath, ...nodeOptions, program, JSON.stringify(place)]
  })
