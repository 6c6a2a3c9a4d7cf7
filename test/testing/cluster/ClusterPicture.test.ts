import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { vi } from "vitest"
import * as Store from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { demand } from "../../../src/testing/rules/Figure3.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { readPicture } from "../picture/readPicture.ts"

const options = { size: 3, stateMachine: Store.layer, seed: 1 }

describe("a test cluster", () => {
  it.effect("writes the picture that the test wants, with its requests and faults", () =>
    Effect.gen(function*() {
      const folder = mkdtempSync(join(tmpdir(), "titan-picture-"))
      yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
      const picture = join(folder, "run.html")
      yield* Effect.scoped(Effect.gen(function*() {
        const cluster = yield* TestCluster.make({ ...options, picture })
        const store = KeyValueClient.make(cluster.client)
        yield* TestCluster.whileTimePasses(store.put("greeting", "hello"))
        yield* cluster.isolate("n1")
        yield* TestCluster.whileTimePasses(store.put("greeting", "hello again"))
        yield* cluster.heal
      }))
      const { calls, events, faults, violation } = readPicture(picture)
      assert.isNull(violation)
      assert.deepStrictEqual(faults.map(({ nodes, text }) => [text, nodes]), [["n1 is isolated", [0]]])
      assert.isTrue(calls.some(({ keys, outcome }) => keys?.includes("greeting") === true && outcome === "Done"))
      assert.isTrue(events.some(({ changes }) => changes["machine.greeting"] === "hello again"))
    }))

  it.effect("says in the picture why the test failed, if no rule was broken", () =>
    Effect.gen(function*() {
      const folder = mkdtempSync(join(tmpdir(), "titan-picture-"))
      yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(folder, { recursive: true })))
      const picture = join(folder, "run.html")
      yield* Effect.exit(Effect.scoped(Effect.gen(function*() {
        yield* TestCluster.make({ ...options, picture })
        return yield* Effect.die(new Error("expected 1 to equal 2"))
      })))
      assert.strictEqual(readPicture(picture).title, "a test cluster, whose test failed: expected 1 to equal 2")
    }))

  it.effect("prints a violation if the test fails with another error, which hides it", () =>
    Effect.gen(function*() {
      const write = yield* Effect.acquireRelease(
        Effect.sync(() => vi.spyOn(process.stderr, "write").mockReturnValue(true)),
        (spy) => Effect.sync(() => spy.mockRestore())
      )
      yield* Effect.exit(Effect.scoped(Effect.gen(function*() {
        const cluster = yield* TestCluster.make(options)
        assert.throws(() => cluster.guard(() => demand(false, "a property of the test", () => "planted")))
        return yield* Effect.fail("no answer")
      })))
      const printed = write.mock.calls.map(([text]) => text).join("")
      assert.match(printed, /had broken a rule: .*planted/)
      rmSync(/\npicture: (.+\.html)/.exec(printed)?.[1] ?? "")
    }))

  it.effect("names the picture of a violation in the error", () =>
    Effect.gen(function*() {
      const exit = yield* Effect.exit(Effect.scoped(Effect.gen(function*() {
        const cluster = yield* TestCluster.make(options)
        yield* TestCluster.whileTimePasses(KeyValueClient.make(cluster.client).put("a", "1"))
        assert.throws(() => cluster.guard(() => demand(false, "a property of the test", () => "planted")))
      })))
      assert.isTrue(Exit.isFailure(exit))
      const [, file = ""] = /\npicture: (.+\.html)/.exec(String(Exit.isFailure(exit) ? exit.cause : "")) ?? []
      const { property } = readPicture(file).violation ?? {}
      rmSync(file)
      assert.strictEqual(property, "a property of the test")
    }))
})
