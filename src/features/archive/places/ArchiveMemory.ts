/** An archive in memory, for tests and the simulation. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { Archive } from "../Archive.ts"
import * as Objects from "../Objects.ts"

const location = "memory"

/** A test may change `objects`, to lose or damage an object. */
export const make = (): Archive["Service"] & { readonly objects: Map<string, Uint8Array> } => {
  const objects = new Map<string, Uint8Array>()
  return {
    objects,
    location,
    put: (name, sizeBytes, bytes) =>
      Effect.map(
        Stream.runCollect(Stream.map(Objects.sized(name, sizeBytes, bytes), (piece) => Buffer.from(piece))),
        (pieces) => {
          objects.set(name, Buffer.concat(pieces))
        }
      ),
    get: (name) =>
      Stream.suspend(() => {
        const bytes = objects.get(name)
        return bytes === undefined ? Stream.fail(Objects.missing(location, name)) : Stream.succeed(Buffer.from(bytes))
      }),
    list: (folder, after = "") =>
      Stream.suspend(() =>
        Stream.fromIterable(
          [...objects]
            .filter(([name]) => name > after && name.startsWith(`${folder}/`) && !name.includes("/", folder.length + 1))
            .map(([name, { length }]) => ({ name, sizeBytes: length }))
            .toSorted((a, b) => a.name < b.name ? -1 : 1)
        )
      ),
    folders: Effect.sync(() =>
      [...new Set([...objects.keys()].flatMap((name) => /^[^/]+(?=\/)/.exec(name) ?? []))].toSorted()
    ),
    remove: (name) => Effect.sync(() => void objects.delete(name))
  }
}
