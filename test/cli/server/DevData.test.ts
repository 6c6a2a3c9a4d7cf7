import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { rmSync } from "node:fs"
import { join } from "node:path"
import * as DevData from "../../../src/cli/server/DevData.ts"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { session, writeOf } from "../../contracts/storage.ts"
import { temporaryDirectory } from "../../layers/storageDirectory.ts"

const idsOf = (count: number): ReadonlyArray<string> => Array.from({ length: count }, (_, i) => `n${i + 1}`)

/** Writes the data of `count` servers, whose last configuration has `voters` of them. */
const written = Effect.fnUntraced(function*(count: number, voters = count) {
  const directory = yield* temporaryDirectory
  yield* DevData.claim(directory, idsOf(count).map((id) => ({ id })))
  const payload = { _tag: "Configuration", configuration: Configuration.ofVoters(idsOf(voters)) } as const
  for (const nodeId of idsOf(count)) {
    const layer = StorageFile.layer({ directory: join(directory, nodeId), clusterId: "dev", nodeId })
    yield* session(
      layer,
      (storage) => storage.persist(writeOf([{ index: 1, term: 1, payload }], { term: 1, votedFor: undefined }))
    )
  }
  const problemWith = (nodes: number): Effect.Effect<string | undefined> =>
    Effect.match(DevData.checkServers(directory, idsOf(nodes)), {
      onFailure: ({ message }) => message,
      onSuccess: () => undefined
    })
  return { directory, problemWith }
})

it.live("titan dev refuses too few servers for a quorum, and servers that were never members", () =>
  Effect.gen(function*() {
    const { problemWith } = yield* written(3)
    for (const nodes of [1, 5]) {
      assert.include(yield* problemWith(nodes), "pass --nodes 3, or delete the data with --fresh")
    }
    for (const nodes of [2, 3]) assert.isUndefined(yield* problemWith(nodes))
  }))

it.live("titan dev ignores the empty directories of a run with too many servers", () =>
  Effect.gen(function*() {
    const { directory, problemWith } = yield* written(1)
    yield* DevData.claim(directory, idsOf(3).map((id) => ({ id })))
    assert.include(yield* problemWith(3), "pass --nodes 1")
    assert.isUndefined(yield* problemWith(1))
  }))

it.live("titan dev accepts a server that has lost its data, or was removed", () =>
  Effect.gen(function*() {
    const { directory, problemWith } = yield* written(3, 2)
    rmSync(join(directory, "n1"), { recursive: true })
    assert.isUndefined(yield* problemWith(3))
  }))
