/**
 * The test of `npm run connections`, with fewer connections and with timeouts that suit a busy
 * machine.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LocalCluster from "./LocalCluster.ts"
import { run } from "./manyConnections.ts"
import { temporaryDirectory } from "./withCluster.ts"

describe("many connections to a leader, most of them idle", () => {
  it.live("do not cost its leadership, and are answered", () =>
    Effect.gen(function*() {
      const args = ["--election-timeout-ms", "3000-6000", "--heartbeat-ms", "100", "--connections-max", "1200"]
      const cluster = yield* LocalCluster.make({ size: 3, root: yield* temporaryDirectory, args })
      const { after, answered, before, ended, wrong } = yield* run(cluster, { idle: 1000, active: 100, seconds: 4 })
      assert.deepStrictEqual(after, before)
      assert.deepStrictEqual([wrong, ended], [[], 0])
      assert.isAtLeast(answered, 100)
    }), 120_000)
})
