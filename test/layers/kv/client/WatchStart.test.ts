import { assert, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Service } from "../../../../src/layers/kv/Client.ts"
import * as WatchStart from "../../../../src/layers/kv/client/WatchStart.ts"
import { NoLeader, type RaftClient } from "../../../../src/services/RaftClient.ts"

const noLeader = new NoLeader({ deadlineMs: 1, attempts: [] })

it.effect.each([
  { answer: Effect.succeed({ revision: 7 }), expected: 8 },
  { answer: Effect.fail(noLeader), expected: undefined }
])(
  "later writes wait in order until the read has ended with $expected",
  ({ answer, expected }) =>
    Effect.gen(function*() {
      const sent: Array<number | undefined> = []
      const answered = yield* Deferred.make<void>()
      const send = (command: Uint8Array) => Effect.sync(() => sent.push(command[0]))
      let client = { propose: send } as unknown as RaftClient["Service"]
      const store = WatchStart.orderingWrites(client, (ordered) => {
        client = ordered
        return { describe: Effect.andThen(Deferred.await(answered), () => answer) } as unknown as Service
      })
      const write = (n: number) => Effect.forkChild(client.propose(Uint8Array.of(n)), { startImmediately: true })
      yield* write(1)
      const start = yield* Effect.forkChild(WatchStart.nextRevision(store), { startImmediately: true })
      const held = [yield* write(2), yield* write(3)]
      assert.deepStrictEqual(sent, [1])
      yield* Deferred.succeed(answered, undefined)
      assert.strictEqual(yield* Fiber.join(start), expected)
      yield* Fiber.joinAll(held)
      yield* write(4)
      assert.deepStrictEqual(sent, [1, 2, 3, 4])
    })
)
