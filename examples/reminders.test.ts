import { assert, it } from "@effect/vitest"
import { Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { TestCluster } from "titan-raft/testing"
import { App, sentMails, shop, signUp } from "./reminders.ts"

it.effect("reminds after 30 days, although the leader crashes", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* signUp("ada@example.org") // inserts a row, and adds a delayed job
    yield* cluster.crash(yield* cluster.awaitLeader)
    yield* TestClock.adjust("30 days")
    assert.deepStrictEqual(yield* sentMails, ["ada@example.org"])
  }).pipe(Effect.provide(App.pipe(Layer.provideMerge(TestCluster.layer({ seed: 1, databases: { shop } }))))))
