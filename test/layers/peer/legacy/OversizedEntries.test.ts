import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { command } from "../../../../src/domain/Entry.ts"
import type { AppendEntries } from "../../../../src/domain/Message.ts"
import { heartbeat, listen } from "../../../contracts/transport.ts"
import { layers, over } from "../../peerNode.ts"

const large: AppendEntries = {
  _tag: "AppendEntries",
  term: 3,
  prev: { term: 2, index: 9 },
  entries: [{ term: 3, index: 10, payload: command(new Uint8Array(1 << 20).map((_, i) => i % 251)) }],
  leaderCommit: 7,
  round: 5
}

for (const [kind, layer] of layers) {
  const { cluster: here } = over(layer)

  describe(kind, () => {
    it.live("an entry over the limit arrives once and in order, with heartbeats while it travels", () =>
      Effect.gen(function*() {
        const { start } = yield* here({ messageBytesMax: 10_000, outboxBytesMax: 10_000, unansweredBytesMax: 10_000 })
        const n1 = yield* start("n1")
        const lost = yield* listen(n1)
        const events = yield* listen(yield* start("n2"))
        for (const message of [heartbeat(1), large, large, heartbeat(2)]) yield* n1.send("n2", message)
        const next = Effect.map(
          Queue.take(events),
          (event) => event._tag === "Received" ? event.message : assert.fail()
        )
        assert.deepStrictEqual(yield* next, heartbeat(1))
        let heartbeats = 0
        let message = yield* next
        for (; message._tag === "AppendEntries" && message.entries.length === 0; message = yield* next) {
          assert.deepStrictEqual<object>(message, { ...large, entries: [] })
          heartbeats++
        }
        assert.isAtLeast(heartbeats, 4)
        assert.deepStrictEqual([message, yield* next], [large, heartbeat(2)])
        assert.deepStrictEqual(yield* Queue.clear(lost), [])
      }))
  })
}
