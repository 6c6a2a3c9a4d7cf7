/** Helpers with which the checks of `StorageContract` build entries and open a storage. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import type { HardState, Install, Write } from "../../domain/Command.ts"
import { type Configuration, ofVoters } from "../../domain/Configuration.ts"
import { command, type Entry, noop } from "../../domain/Entry.ts"
import { type Recovered, Storage, type StorageError } from "../../services/Storage.ts"

/** The layer of a storage under test. Each build of it must open the same stored data. */
export type StorageLayer = Layer.Layer<Storage, StorageError>

export const initial = ofVoters(["n1", "n2", "n3"])

/** Returns an entry whose payload repeats its term and index, in `payloadBytes` bytes. */
export const entryAt = (term: number, index: number, payloadBytes = 8): Entry => ({
  term,
  index,
  payload: payloadBytes === 0 ? noop : command(Buffer.alloc(payloadBytes, `${term}.${index};`))
})

export const entriesOf = (term: number, from: number, to: number, payloadBytes?: number): ReadonlyArray<Entry> =>
  Array.from({ length: to - from + 1 }, (_, i) => entryAt(term, from + i, payloadBytes))

export const writeOf = (entries: ReadonlyArray<Entry>, hardState?: HardState, install?: Install): Write => ({
  hardState,
  install,
  entries
})

/**
 * Converts entries to text, so that a payload in a `Buffer` equals the same bytes in a
 * `Uint8Array`.
 */
export const plain = (entries: ReadonlyArray<Entry>): ReadonlyArray<string> =>
  entries.map(({ index, payload, term }) =>
    `${index}:${term}:${
      "bytes" in payload ? Buffer.from(payload.bytes).toString("latin1") : payload._tag.toLowerCase()
    }`
  )

/** Opens the storage, recovers it, runs `use` on it, and closes it. */
export const session = <A, E>(
  layer: StorageLayer,
  use: (storage: Storage["Service"], recovered: Recovered) => Effect.Effect<A, E, Scope.Scope>,
  configuration: Configuration = initial
): Effect.Effect<A, E | StorageError> =>
  Effect.scoped(
    Effect.gen(function*() {
      const storage = yield* Storage
      const recovered = yield* storage.recover(configuration)
      return yield* use(storage, recovered)
    }).pipe(Effect.provide(layer, { local: true }))
  )

/** Opens the storage, and returns what it recovers. */
export const reopen = (layer: StorageLayer, configuration?: Configuration): Effect.Effect<Recovered, StorageError> =>
  session(layer, (_, recovered) => Effect.succeed(recovered), configuration)
