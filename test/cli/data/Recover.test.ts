/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, renameSync } from "node:fs"
import { join } from "node:path"
import * as BackupFile from "../../../src/layers/storage/backups/BackupFile.ts"
import * as Restore from "../../../src/layers/storage/backups/Restore.ts"
import { indexAt } from "../../../src/layers/storage/backups/Succession.ts"
import { serve } from "../singleServer.ts"
import * as Titan from "../titan.ts"

const recover = (directory: string, ...args: ReadonlyArray<string>) =>
  Titan.runHere(["recover", "--data-dir", directory, "--as-single-node", ...args])

/**
 * Starts and stops the first server of a cluster of `ids`. If it is the only one, its log then has
 * entries.
 */
const ran = Effect.fnUntraced(function*(directory: string, ids: ReadonlyArray<string>) {
  const port = yield* Titan.freePorts(ids.length)
  const peers = ids.flatMap((id, i) => ["--peer", `${id}=http://127.0.0.1:${port + i}`])
  const args = ["serve", "--id", "n1", "--data-dir", directory, ...peers]
  const server = yield* Titan.start(args)
  yield* ids.length === 1 ? Titan.untilStored(server, port) : server.printed(/listening/)
  server.process.kill("SIGTERM")
  assert.strictEqual((yield* server.ended).code, 0)
  return args
})

/** Restores n1 of two servers into `directory`, at this time. */
const restored = Effect.fnUntraced(function*(directory: string, restoredAtMs: number) {
  const backup = yield* BackupFile.open(join(import.meta.dirname, "../../fixtures/server-2/000000000000004-4.snapshot"))
  const urls = new Map([["n1", "http://127.0.0.1:7101"], ["n2", "http://127.0.0.1:7102"]])
  yield* Restore.restore(backup, { directory, nodeId: "n1", urls, skippedIndices: 0, restoredAtMs })
}, Effect.scoped)

describe("titan recover", () => {
  it.live("refuses a clock that is behind the cluster, until the operator gives the latest revision", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = join(yield* Titan.directory, "n1")
      const restoredAtMs = Date.now() + 86_400_000
      yield* restored(directory, restoredAtMs)
      const refusals = [
        { flags: [], code: 2, text: /is before the beginning of cluster .* pass --above-revision/ },
        { flags: ["--skip-revisions", "5"], code: 2, text: /expected a whole number from 3000000000/ },
        { flags: ["--skip-revisions", `${2 ** 47}`], code: 1, text: /the largest is 140737488355328/ }
      ]
      for (const { code, flags, text } of refusals) {
        const refused = yield* recover(directory, "--yes", ...flags)
        assert.strictEqual(refused.code, code)
        assert.match(refused.stderr, text)
      }
      const { stderr, stdout } = yield* recover(
        directory,
        "--yes",
        "--above-revision",
        `${indexAt(restoredAtMs) + 4e9}`
      )
      assert.include(stdout, `New writes get revisions above ${indexAt(restoredAtMs) + 5e9}.`)
      assert.include(stderr, "the revisions of the new cluster are ahead of the clock until")
    })))

  it.live("exits with 1 if there is nothing to recover, and says that nothing was changed", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = join(yield* Titan.directory, "n1")
      for (const args of [[], ["--yes"], ["--yes", "--json"]]) {
        const { code, stderr, stdout } = yield* recover(directory, ...args)
        assert.deepStrictEqual([code, stdout], [1, ""])
        assert.include(stderr, `${directory} does not exist. Nothing was changed`)
      }
      yield* ran(directory, ["n1", "n2", "n3"])
      const { code, stderr } = yield* recover(directory, "--yes", "--json")
      assert.strictEqual(code, 1)
      assert.deepInclude(JSON.parse(stderr), { _tag: "StorageError", exitCode: 1 })
      assert.include(stderr, "is empty: there is nothing to recover")
    })))

  it.live("advises to stop a server that still runs", () =>
    Effect.scoped(Effect.gen(function*() {
      const { directory } = yield* serve([])
      const { code, stderr } = yield* recover(directory)
      assert.deepStrictEqual(
        [code, stderr],
        [1, `titan: a server still runs in ${directory}: stop it first. Nothing was changed`]
      )
    })))

  it.live("exits with 0 if the server is already recovered; after an interrupted recovery the server does not start with an empty log", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = join(yield* Titan.directory, "n1")
      const args = yield* ran(directory, ["n1"])
      assert.strictEqual((yield* recover(directory, "--yes")).code, 0)
      const alone = yield* recover(directory, "--json")
      assert.deepStrictEqual([alone.code, alone.stderr], [0, ""])
      assert.deepInclude(JSON.parse(alone.stdout), { done: true, state: "Alone", id: "n1", backup: null })
      renameSync(directory, `${directory}.recovered`)
      const refused = yield* Titan.run(args)
      assert.strictEqual(refused.code, 1)
      assert.include(refused.stderr, `run titan recover --data-dir ${directory} --as-single-node --yes again`)
      assert.isFalse(existsSync(directory))
      const asked = yield* recover(directory)
      assert.strictEqual(asked.code, 2)
      assert.include(asked.stdout, `A recovery of ${directory} was interrupted`)
      assert.include(asked.stderr, "nothing was changed; to recover the server, add --yes")
      const done = yield* recover(directory, "--yes")
      assert.strictEqual(done.code, 0, done.stderr)
      assert.include(done.stdout, "n1 is the only server of the new cluster")
      assert.include(done.stdout, "If your own program runs the server, start that instead")
      assert.isTrue(existsSync(directory))
    })))
})
