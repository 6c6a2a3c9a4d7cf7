import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { extensionKind } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { inBackground, queueOver, startQueues } from "../QueueProcesses.ts"

it.effect("a worker runs a job that it claims itself, because the last server of a release has refused its command", () =>
  Effect.gen(function*() {
    const { cluster: { client }, queue } = yield* startQueues
    yield* TestCluster.whileTimePasses((yield* queue()).add("text"))
    let refusals = 1
    const worker = yield* queueOver({
      ...client,
      propose: (command) =>
        command[0] === extensionKind && refusals-- > 0 ? Effect.succeed(Reply.unreadable) : client.propose(command)
    })
    const done: Array<string> = []
    yield* inBackground(worker.work((text) => Effect.sync(() => void done.push(text))))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(done, ["text"])
  }))
