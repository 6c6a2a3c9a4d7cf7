/**
 * Runs the archive against a real S3 server.
 *
 * @module-tag long/tools
 */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { createHash, randomUUID } from "node:crypto"
import { Archive } from "../../../../src/features/archive/Archive.ts"
import * as ArchiveLocation from "../../../../src/features/archive/places/ArchiveLocation.ts"
import { archiveContract, large, namesIn, put, textOf } from "../../../contracts/archive.ts"
import * as SeaweedFs from "../../../processes/SeaweedFs.ts"
import { describeWith } from "../../../tools/describeWith.ts"

describeWith(["SeaweedFS"], "an archive in SeaweedFS", () => {
  const scope = Scope.makeUnsafe()
  let server: SeaweedFs.SeaweedFs
  beforeAll(async () => void (server = await Effect.runPromise(Scope.provide(SeaweedFs.make, scope))), 120_000)
  afterAll(() => Effect.runPromise(Scope.close(scope, Exit.void)))

  const open = (env: Readonly<Record<string, string>> = {}, bucket = SeaweedFs.bucket) =>
    Effect.suspend(() => {
      const location = `s3://${bucket}/${randomUUID()}/Zoë's (a+b) & <c> 100%20/日本`
      return Effect.provide(Effect.service(Archive), ArchiveLocation.layer(location, { ...server.env, ...env }))
    })

  archiveContract(open())

  it.live("lists more than one page", () =>
    Effect.gen(function*() {
      const archive = yield* open()
      const names = Array.from({ length: 1100 }, (_, i) => `a/log/${1000 + i}`)
      yield* Effect.forEach(names, (name) => put(archive, name, ""), { concurrency: 8 })
      assert.deepStrictEqual(yield* namesIn(archive, "a/log"), names)
      assert.deepStrictEqual(yield* namesIn(archive, "a/log", "a/log/1049"), names.slice(50))
    }), 180_000)

  it.live("says which credential is wrong, and that a bucket is missing", () =>
    Effect.gen(function*() {
      for (const name of ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"]) {
        const archive = yield* open({ [name]: "mistyped" })
        for (const content of ["x", large]) {
          const { message } = yield* Effect.flip(put(archive, "a/1", content))
          assert.include(message, `Check ${name}`)
          assert.notInclude(message, "mistyped")
        }
      }
      const missing = yield* open({}, "missing")
      for (const { message } of [yield* Effect.flip(missing.folders), yield* Effect.flip(textOf(missing, "a/1"))]) {
        assert.include(message, "Create the bucket")
      }
    }))

  it.live("goes on with a download after the server was killed", () =>
    Effect.gen(function*() {
      const archive = yield* open()
      const pieces = Array.from({ length: 8 }, () => large)
      yield* archive.put("a/1", pieces.length * large.length, Stream.fromIterable(pieces))
      const hash = createHash("sha256")
      const restart = yield* Effect.cached(Effect.andThen(server.kill, server.start))
      yield* Stream.runForEach(archive.get("a/1"), (piece) => Effect.map(restart, () => hash.update(piece)))
      assert.strictEqual(
        hash.digest("hex"),
        pieces.reduce((all, one) => all.update(one), createHash("sha256")).digest("hex")
      )
    }), 180_000)
})
