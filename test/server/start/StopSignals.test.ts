/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import * as Path from "node:path"
import * as Server from "../../../src/server/Server.ts"
import { quietly, temporaryDirectory } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const run = (...words: ReadonlyArray<string>) =>
  spawnSync(process.execPath, [Path.join(import.meta.dirname, "signalled.ts"), ...words], { encoding: "utf8" })

it.each([["SIGTERM", "throws"], ["SIGINT", "repeats"]])(
  "%s closes all servers before it ends a program that meanwhile %s",
  (name, behavior) => {
    const { signal, stdout } = run(name, behavior)
    assert.sameMembers(stdout.trim().split("\n"), ["a closed", "b closed"])
    assert.strictEqual(signal, name)
  }
)

it("a program with its own listener decides what happens at the signal", () => {
  assert.include(run("SIGTERM", "listens"), { status: 7, stdout: "" })
})

it.live("a server listens for the signals only while it runs", () =>
  Effect.gen(function*() {
    const counts = Effect.sync(() => ["SIGINT", "SIGTERM"].map((name) => process.listenerCount(name)))
    const before = yield* counts
    const peers = { n1: `http://127.0.0.1:${yield* freePorts(1)}` }
    const during = yield* Effect.provide(
      counts,
      Server.layer({ id: "n1", peers, directory: yield* temporaryDirectory })
    )
    assert.deepStrictEqual(during, before.map((count) => count + 1))
    assert.deepStrictEqual(yield* counts, before)
  }).pipe(Effect.scoped, quietly))
