/**
 * Holds back a starting server's writes until all checks have passed. If a check refuses to start
 * this program, the disk is unchanged, and the previous program can still start.
 */
import * as Effect from "effect/Effect"
import type { Storage, StorageError } from "../../Storage.ts"

type Write = Effect.Effect<void, StorageError>

export interface HeldWrites {
  readonly storage: Storage["Service"]
  /** Performs the held writes in order. Later ones go straight to the storage. */
  readonly release: Write
}

export const make = (storage: Storage["Service"]): HeldWrites => {
  const { machineNotes } = storage
  let held: Array<Write> | undefined = []
  const holding = <A>(write: (value: A) => Write) => (value: A): Write =>
    Effect.suspend(() => {
      if (held === undefined) return write(value)
      held.push(Effect.suspend(() => write(value)))
      return Effect.void
    })
  return {
    storage: {
      ...storage,
      compact: holding(storage.compact),
      ...(machineNotes && { machineNotes: { ...machineNotes, write: holding(machineNotes.write) } })
    },
    release: Effect.suspend(() => {
      const writes = held ?? []
      held = undefined
      return Effect.all(writes, { discard: true })
    })
  }
}
