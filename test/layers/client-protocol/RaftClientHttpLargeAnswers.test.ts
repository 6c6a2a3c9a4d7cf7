/** Answers and results that fit into no message, between a real server and a remote client. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Server from "../../../src/server/Server.ts"
import { bytesMax } from "../../../src/services/client/OversizedAnswers.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import { single } from "../../server/singleServer.ts"
import { quietly } from "../storageDirectory.ts"

const tooMany = 70 << 20

/** Counts its commands. A request gives the size of its reply. An answer begins with the count. */
const Sized = StateMachine.make({
  command: Schema.Int,
  result: Schema.Uint8Array,
  query: Schema.Int,
  answer: Schema.Uint8Array,
  state: Schema.Int,
  initial: 0,
  apply: (count, size) => ({ state: count + 1, result: new Uint8Array(size) }),
  respond: (count, size) => new Uint8Array(size).fill(count, 0, 1)
})

type Options = Omit<RaftClientHttp.Options, "endpoints">

const remotely = <E>(options: Options, use: (client: RaftClient["Service"]) => Effect.Effect<void, E>) =>
  Effect.flatMap(single, (server) => {
    const patient = { deadlineMs: 30_000, attemptMs: 30_000 }
    const client = RaftClientHttp.layer({ endpoints: [server.peers.n1], ...patient, ...options })
    const both = Layer.provide(client, Server.layer({ ...server, stateMachine: Sized }))
    return quietly(Effect.provide(Effect.flatMap(RaftClient, use), both))
  })

describe("a remote client", { tags: "slow" }, () => {
  it.live("gets TooLarge for a query whose answer fits into no message, and answers to the queries beside it", () =>
    remotely({}, (client) =>
      Effect.gen(function*() {
        const sized = Sized.on(client)
        const reads = [
          sized.read(tooMany),
          sized.read(tooMany, { consistency: "follower" }),
          Effect.map(sized.readStale(tooMany), ({ answer }) => answer)
        ]
        for (const read of reads) {
          const [error, beside] = yield* Effect.all([Effect.flip(read), sized.read(1)], { concurrency: 2 })
          assert.deepInclude(error, { _tag: "TooLarge", isAnswer: true, limitBytes: bytesMax })
          assert.include(error.message, "ask for less at a time")
          assert.lengthOf(beside, 1)
        }
        assert.lengthOf(yield* sized.read(bytesMax - 100), bytesMax - 100)
        const ended = yield* Effect.flip(Stream.runDrain(sized.watch(tooMany)))
        assert.deepInclude(ended, { _tag: "SubscriptionFailed", reason: "Refused" })
      })))

  it.live.each([true, false])(
    "learns that a command has run, if its result fits into no message (sessions: %s)",
    (sessions) =>
      remotely({ sessions }, (client) =>
        Effect.gen(function*() {
          const sized = Sized.on(client)
          const error = yield* Effect.flip(sized.propose(tooMany))
          assert.strictEqual(error._tag, "OutcomeUnknown")
          assert.include(error.message, "the command has run, so don't send it again, but its result has")
          yield* sized.propose(1)
          assert.deepStrictEqual([...yield* sized.read(1)], [2])
        }))
  )
})
