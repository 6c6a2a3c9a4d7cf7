/** A server believes in its removal only if another server's committed log is ahead of its own. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Schedule from "effect/Schedule"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as ConfigurationHistory from "../../../../src/domain/ConfigurationHistory.ts"
import { Removal } from "../../../../src/layers/peer/membership/Removal.ts"
import type { NodeView } from "../../../../src/services/Transport.ts"
import { three } from "../../peerDisks.ts"
import { cluster, takeLine, withLog } from "../../peerNode.ts"

const viewAt = (index: number, configuration = three): NodeView => ({
  configurations: ConfigurationHistory.beginning({ index, configuration }),
  snapshotIndex: 0,
  commitIndex: index,
  lastIndex: index,
  leaderId: undefined
})

describe("a server that another one doesn't count as a member", () => {
  it.effect.each<[string, NodeView, boolean]>([
    ["was removed if the other is ahead", viewAt(19), true],
    ["was not removed if the other lags behind its addition", viewAt(21), false],
    ["was not removed if its log is empty", viewAt(0), false],
    ["was added again if it has a leader", { ...viewAt(19), leaderId: "n1" }, false]
  ])("%s", ([, view, isRemoved]) =>
    withLog(Effect.fnUntraced(function*(lines) {
      const removal = new Removal("n3", () => view)
      yield* removal.record("n2", 20)
      yield* removal.record("n2", 20)
      assert.strictEqual(removal.provedBy(), isRemoved ? "n2" : undefined)
      assert.lengthOf(yield* Queue.clear(lines), Number(isRemoved))
    })))

  it.live("learns of a removal that is later than its connections", () =>
    withLog(Effect.fnUntraced(function*(lines) {
      const { start } = yield* cluster()
      const n2 = yield* start("n2")
      const n3 = yield* start("n3")
      let view = viewAt(10)
      n2.useView?.(() => view)
      n3.useView?.(() => viewAt(10))
      for (const one of [n2, n3]) yield* one.reconfigure(three)
      yield* takeLine(lines, "n3", "connected to a peer")
      assert.isUndefined(n3.removedBy?.())
      view = viewAt(20, Configuration.ofVoters(["n1", "n2"]))
      yield* n2.reconfigure(view.configurations.latest)
      const removedBy = Effect.sync(() => n3.removedBy?.())
      assert.strictEqual(yield* Effect.repeat(removedBy, { until: Boolean, schedule: Schedule.spaced(20) }), "n2")
    })))
})
