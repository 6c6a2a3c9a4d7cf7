/**
 * Runs the contract of `Storage` on a disk that loses all unsynced data whenever the storage is
 * opened again.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Path from "node:path"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { storageContract } from "../../contracts/storage.ts"
import { durableAfter } from "../powerLoss.ts"
import { type Image, restore, temporaryDirectory, watchChanges } from "../storageDirectory.ts"

const harness = Effect.gen(function*() {
  const directory = yield* temporaryDirectory
  const changes = yield* watchChanges
  let image: Image = new Map()
  const losePower = Effect.sync(() => {
    image = durableAfter(changes.splice(0), Path.basename(directory), image)
    restore(directory, image)
  })
  const storage = StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })
  return { layer: Layer.unwrap(Effect.as(losePower, storage)) }
})

storageContract("StorageFile that loses power", harness, 4)
