import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { tmpdir } from "node:os"
import * as ServerLimits from "../../../src/server/background/LimitReport.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { withLog } from "../../layers/peerNode.ts"

describe("the limits of a server", () => {
  it.live("are in its status, with those of its process and its disk", () =>
    Effect.gen(function*() {
      const fake = FakeNode.make()
      const counts = { client: 3, surplus: 0, peer: 0, refused: 0, cut: 0 }
      const connections = { counts, limits: { clientsMax: 10 } }
      const node = yield* ServerLimits.watched(fake.service, {
        directory: tmpdir(),
        connections: connections as never,
        certificates: () => [{ name: "ca", validUntilMs: 7 }]
      })
      const limits = yield* Effect.repeat(Effect.map(node.status, ({ limits = [] }) => limits), {
        until: ({ length }) => length > 1
      })
      assert.deepInclude(limits, { name: "connections", used: 3, max: 10 })
      const always = ["connections", "heap-bytes", "memory-bytes", "disk-bytes"]
      const names = [...always, ...(process.platform === "linux" ? ["open-files"] : [])]
      assert.sameMembers(limits.map(({ name }) => name), names)
      for (const { max, name, used } of limits) assert.isTrue(used > 0 && used <= max, name)
      assert.deepStrictEqual((yield* node.status).certificates, [{ name: "ca", validUntilMs: 7 }])
    }))

  it.live("are logged once when they come near and when they are reached, and when there is room again", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const report = ServerLimits.makeReport("n1")
        // The history is full in normal operation, so it is never reported.
        const say = (used: number) =>
          report([{ name: "store-bytes", used, max: 100 }, { name: "history-bytes", used: 100, max: 100 }])
        for (const used of [79, 80, 79, 85, 100, 99, 100, 50, 49]) yield* say(used)
        const said = yield* Queue.takeAll(lines)
        assert.deepStrictEqual(said.map(({ level, text }) => [level, text.split(" (")[0]]), [
          ["Warn", "the store is 80 % full"],
          ["Warn", "the store is full"],
          ["Info", "the store is 50 % full"]
        ])
      })
    ))

  it.live("are complemented by a warning about members that stay far behind", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const report = ServerLimits.makeLagReport()
        const say = (matchIndex: number, times: number) => {
          const follower = { id: "n2", progress: "Probe" as const, matchIndex, contactAgeMs: 5 }
          const status = { ...FakeNode.make().status, lastLogIndex: 20_000, followers: [follower] }
          return Effect.replicateEffect(report(status), times, { discard: true })
        }
        yield* say(9000, 11)
        yield* say(19_000, 1)
        yield* say(9000, 11)
        assert.strictEqual(yield* Queue.size(lines), 0)
        yield* say(9000, 20)
        const said = yield* Queue.takeAll(lines)
        assert.deepStrictEqual(said.map(({ annotations }) => annotations), [{
          node: "n1",
          peer: "n2",
          entries: 11_000
        }])
      })
    ))
})
