import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses as run } from "../../../../src/testing/TestCluster.ts"
import { startQueuesWith } from "../QueueProcesses.ts"

const keys = keysOf("jobs")

it.effect("a worker of Titan 0.2.0 can't join a queue, and is told to upgrade", () =>
  Effect.gen(function*() {
    const { store } = yield* startQueuesWith({ size: 1 })
    const { id: lease } = yield* run(store.leases.grant({ ttl: "1 minute" }))
    const join = (key: string) => run(store.txn(Txn.all(Txn.put(key, "", { lease }))))

    const error = yield* Effect.flip(join(keys.worker("7-1a2b")))
    assert.match(error.message, /^not applied: .*upgrade the client to Titan 0\.7\.0 or later/)

    yield* join(keys.worker("7-1a2b_2"))
    yield* join("shop/workers/ada")
    const { items } = yield* run(store.range({ prefix: keys.workers }))
    assert.deepStrictEqual(items.map(({ key }) => key), [keys.worker("7-1a2b_2")])
  }))
