/**
 * Queues whose cluster is recovered, or protected by tokens.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { deliveryRequest } from "../../../src/features/queue/model/JobCodecs.ts"
import type { Action } from "../../../src/features/queue/model/JobCommands.ts"
import { keysOf } from "../../../src/features/queue/model/QueueKeys.ts"
import { encodeHeader, textOf } from "../../../src/features/queue/model/QueueRecords.ts"
import { keysIn } from "../../../src/features/queue/server/JobExecution.ts"
import { watchRequest } from "../../../src/layers/kv/full-path/Messages.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { roleFor } from "../../../src/services/machine/interface/RequiredRoles.ts"
import { subscribe } from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { all, bytes, make, put, write } from "../../layers/kv/store/coordinated.ts"
import { inBackground, queueOver, startCluster } from "./QueueProcesses.ts"

const { whileTimePasses } = TestCluster
const keys = keysOf("jobs")

it("the subscription of a worker needs the role write, because it replaces an earlier one", () => {
  const requests = [deliveryRequest.encode({ queue: "jobs", worker: "w" }), watchRequest.encode({ keys: all })]
  assert.deepStrictEqual(requests.map((one) => roleFor(make().machine)("subscription", one)), ["write", "read"])
})

it.effect("a job keeps its log when a recovery renumbers the revisions", () =>
  Effect.gen(function*() {
    const server = make({ level: 3 })
    const send = (action: Action) => server.execute({ _tag: "Jobs", queue: "jobs", timeMs: 1, action })
    const ticket = bytes(encodeHeader({ attempts: 0, payloadBytes: 1, isCustomId: true, maxAttempts: 0 }))
    yield* server.execute(write(put(keys.worker("w"), "")))
    yield* send({ _tag: "Add", jobs: [{ id: "a", element: bytes("1"), ticket }] })
    yield* send({ _tag: "Work", worker: "w", ends: [], capacity: 1, ahead: 0, attempts: 3, canReceive: false })
    yield* send({ _tag: "Log", worker: "w", id: "a", revision: 3, lines: bytes("1\n") })
    yield* server.machine.renumber?.({ after: 1, by: 100 }) ?? Effect.void
    server.skipTo(200)
    yield* send({ _tag: "Log", worker: "w", id: "a", revision: 103, lines: bytes("2\n") })
    assert.strictEqual(textOf(keysIn(server.local.state).get(keys.log("a"))?.value), "1\n2\n")
  }))

it.effect("a worker whose lease is gone takes another one before its next renewal", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster(1, { size: 1 })
    const store = KeyValueClient.make(cluster.client)
    const queue = yield* queueOver({
      ...cluster.client,
      subscribe: (request, options) =>
        Stream.interruptWhen(subscribe(cluster.client, request, options), Effect.sleep("2 seconds"))
    })
    const done: Array<string> = []
    yield* inBackground(queue.work((text) => Effect.sync(() => void done.push(text)), { ttl: "5 minutes" }))
    yield* TestClock.adjust("1 second")
    const { items: [worker] } = yield* whileTimePasses(store.range({ prefix: keys.workers }))
    yield* whileTimePasses(Effect.andThen(store.leases.revoke(worker?.lease ?? 0), queue.add("a")))
    yield* TestClock.adjust("3 seconds")
    assert.deepStrictEqual(done, ["a"])
  }))
