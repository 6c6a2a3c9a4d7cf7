/** Programs whose limited tokens meet a tokens file that changes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import { ExpiryLeases } from "../../../src/features/expiring-state/ExpiryLeases.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { clientOf, holderOf, start } from "../../layers/kv/rights/limited.ts"
import { as } from "./programs.ts"

const run = TestCluster.whileTimePasses
const report = Lock.withLock("report", () => Effect.succeed("done"))

describe("a program with a limited token", () => {
  it.effect("grants new leases for locks and expiring keys when its token gets another name", () =>
    Effect.gen(function*() {
      let holder = holderOf("shop", "lock:report", "shop/")
      const { store } = yield* clientOf((yield* start()).cluster, () => holder)
      const leases = new ExpiryLeases(store)
      const put = Effect.flatMap(leases.putOptions(60_000), (options) => store.put("shop/a", "", options))
      // The second lock leaves a lease without keys for the next one.
      yield* run(as(store)(Effect.all([report, report, put, store.delete("shop/a")])))
      holder = holderOf("shop-2", "lock:report", "shop/")
      yield* run(leases.withLeases(put))
      assert.strictEqual(yield* run(as(store)(report)), "done")
    }))
})
