/**
 * One process of `groups.ts`. Its argument is a `Place` as JSON. It reads a `Round` from each input
 * line, and prints the commands per second of its own callers.
 */
import * as NodeRuntime from "@effect/platform-node/NodeRuntime"
import * as Console from "effect/Console"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { RaftClient, Server } from "titan-raft"
import { Counter } from "../../examples/counter.ts"
import type { Round } from "./engineServer.ts"

export interface Place {
  readonly groups: number
  /** Each group has three ports from here on. */
  readonly firstPort: number
  readonly id: string
  readonly directory: string
}

const { directory, firstPort, groups, id }: Place = JSON.parse(process.argv[2] ?? "{}")

const startGroup = Effect.fnUntraced(function*(group: number) {
  const services = yield* Layer.build(Server.layer({
    id,
    peers: Object.fromEntries([0, 1, 2].map((i) => [`n${i}`, `http://127.0.0.1:${firstPort + 3 * group + i}`])),
    directory: join(directory, `${group}`),
    stateMachine: Counter,
    client: { deadlineMs: 30_000 }
  }))
  return Counter.on(Context.get(services, RaftClient.RaftClient))
})

const answerRounds = Effect.gen(function*() {
  const starts = Array.from({ length: groups }, (_, group) => startGroup(group))
  const counters = yield* Effect.all(starts, { concurrency: "unbounded" })
  const answer = Effect.fnUntraced(function*(line: string) {
    const { callers, seconds }: Round = JSON.parse(line)
    let done = 0
    const beganMs = performance.now()
    const caller = Effect.fnUntraced(function*(counter: typeof counters[number]) {
      do {
        yield* counter.propose({ add: 1 })
        done++
      } while (performance.now() - beganMs < 1000 * seconds)
    })
    const all = counters.flatMap((counter) => Array.from({ length: callers / groups }, () => caller(counter)))
    yield* Effect.all(all, { concurrency: "unbounded", discard: true })
    yield* Console.log(String(1000 * done / (performance.now() - beganMs)))
  })
  yield* Stream.runForEach(Stream.fromAsyncIterable(createInterface({ input: process.stdin }), String), answer)
})

answerRounds.pipe(
  Effect.scoped,
  Effect.tapCause(Effect.logError),
  Effect.provideService(References.MinimumLogLevel, "Error"),
  Effect.provideService(Logger.LogToStderr, true),
  NodeRuntime.runMain({ disableErrorReporting: true })
)
