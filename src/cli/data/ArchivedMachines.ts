/**
 * Finds the names of the state machines that exist at a chosen moment of an archive. It collects
 * them while the caller reads the archive, so that nothing is downloaded twice.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { Entry } from "../../domain/Entry.ts"
import * as Content from "../../layers/kv/store/Content.ts"
import type { Source } from "../../layers/storage/backups/Restore.ts"
import * as NamedRequests from "../../services/machine/encoding/NamedRequests.ts"
import * as NamedContent from "../../services/named-machines/NamedContent.ts"
import * as SessionContent from "../../services/snapshot-content/SessionContent.ts"
import type { StorageError } from "../../services/Storage.ts"
import { messageOf } from "../../support/Properties.ts"
import * as BackupSource from "./BackupSource.ts"

/** A failure that only serves to stop reading a snapshot early. */
const enough = { _tag: "Enough" } as const

/**
 * Returns the names of a snapshot's state machines, and whether the snapshot has the key-value
 * store. It stops reading after the first bytes of the first machine's state, because these show
 * whether that machine is the key-value store.
 */
const peek = Effect.fnUntraced(function*({ content, path }: Source) {
  let names: ReadonlyArray<string> = []
  let beginning: string | undefined
  const store = (part: Stream.Stream<Uint8Array, StorageError | typeof enough>) =>
    Stream.runForEachWhile(part, (piece) =>
      Effect.sync(() => {
        beginning = (beginning ?? "") + Buffer.from(piece.subarray(0, Content.magic.length)).toString("latin1")
        return beginning.length < Content.magic.length
      })).pipe(Effect.andThen(Effect.fail(enough)))
  const { isInitial } = yield* SessionContent.read(
    content,
    (whole) =>
      NamedContent.read<StorageError | typeof enough>(whole, {
        begin: (heads) => void (names = heads.map(({ name }) => name)),
        store,
        machine: () => Effect.void
      })
  ).pipe(
    Effect.catchTag("Enough", () => Effect.succeed({ isInitial: false })),
    Effect.catchDefect((defect) => Effect.fail(BackupSource.unsupported(path, messageOf(defect))))
  )
  return { names, hasStore: isInitial === true || beginning?.startsWith(Content.magic) === true }
})

/** Returns the machine's name if the entry is the command that opens a named state machine. */
const openedBy = ({ payload }: Entry): string | undefined => {
  if (payload._tag !== "Command" || !NamedRequests.isOpening(payload.bytes)) return undefined
  try {
    return NamedRequests.decodeOpening(payload.bytes).name
  } catch {
    // Servers refuse such a command, so it opens nothing.
    return undefined
  }
}

/**
 * Wraps the source of a restore, a snapshot with an optional log, to collect the names of the state
 * machines in both. `machines()` is complete only after the caller has read all log entries.
 * `hasStore` is false if the state comes from a program without the key-value store.
 */
export const observe = Effect.fnUntraced(function*(given: Source) {
  const { hasStore, names } = yield* peek(given)
  const machines = new Set(names)
  const noted = (batch: ReadonlyArray<Entry>): ReadonlyArray<Entry> => {
    for (const entry of batch) {
      const name = openedBy(entry)
      if (name !== undefined) machines.add(name)
    }
    return batch
  }
  const { log } = given
  const source: Source = log === undefined || !hasStore
    ? given
    : { ...given, log: { ...log, entries: Stream.map(log.entries, noted) } }
  return { source, hasStore, machines: (): ReadonlyArray<string> => [...machines] }
})
