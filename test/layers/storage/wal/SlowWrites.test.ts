import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import { entryAt, session, writeOf } from "../../../contracts/storage.ts"
import { temporaryDirectory } from "../../storageDirectory.ts"

describe("writes to the log", () => {
  it.live("are counted, and slow ones are logged at intervals", () =>
    Effect.gen(function*() {
      const lines: Array<unknown> = []
      const logger = Logger.make(({ message }) => void lines.push(message))
      const written = (slowWriteMs: number) =>
        Effect.flatMap(
          temporaryDirectory,
          (directory) =>
            session(
              StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", slowWriteMs }),
              (storage) =>
                Effect.gen(function*() {
                  const before = storage.writes?.bytes.counts[0] ?? 0
                  for (let i = 1; i <= 3; i++) {
                    yield* storage.persist(writeOf([entryAt(1, i, 5)]))
                  }
                  const { bytes, seconds } = storage.writes ?? assert.fail("nothing is counted")
                  assert.strictEqual((bytes.counts[0] ?? 0) - before, 3)
                  assert.isAbove(seconds.sum, 0)
                })
            )
        ).pipe(Effect.provide(Logger.layer([logger])))
      yield* written(60_000)
      assert.deepStrictEqual(lines, [])
      yield* written(0)
      assert.strictEqual(lines.length, 1)
      assert.match(String(lines[0]), /disk was slow/)
    }))
})
