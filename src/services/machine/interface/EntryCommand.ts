import type { Entry, LogIndex } from "../../../domain/Entry.ts"
import * as Packs from "./Packs.ts"
import type { Committed } from "./Requests.ts"

/**
 * Returns the bytes of an entry's command, or `undefined` for a no-op or a configuration. They may
 * be a pack, so use `commandsIn` to examine the commands of clients.
 */
export const commandIn = ({ payload }: Entry): Uint8Array | undefined => "bytes" in payload ? payload.bytes : undefined

/** Returns the commands of an entry as a machine gets them. Only a pack has several. */
export const commandsIn = (entry: Entry): ReadonlyArray<Committed> => {
  const bytes = commandIn(entry)
  if (bytes === undefined) return []
  const { index, term } = entry
  const parts = Packs.split(bytes)
  if (parts === undefined) return [{ index, term, command: bytes }]
  return parts.flatMap((command, i) =>
    command.length === 0 ? [] : { index: index - parts.length + 1 + i, term, command }
  )
}

/** Returns the commands of the entries after `index`. */
export const commandsAfter = (entries: ReadonlyArray<Entry>, index: number): ReadonlyArray<Committed> =>
  entries.flatMap((entry) => entry.index > index ? commandsIn(entry) : [])

/**
 * Ends a log at `index`, which may belong to a part of a later pack. `next` is the first entry
 * after `index` that is no no-op. Returns a pack with the parts up to `index`, which replaces the
 * no-op there, or `undefined` if `next` has no such parts.
 */
export const packUpTo = (index: LogIndex, next: Entry | undefined): Entry | undefined => {
  if (next?.payload._tag !== "SessionCommand") return undefined
  const parts = Packs.split(next.payload.bytes)?.slice(0, index - next.index) ?? []
  return parts.length === 0 ? undefined : { ...next, index, payload: { ...next.payload, bytes: Packs.join(parts) } }
}

/**
 * Returns the last index of `entries` that can't be reserved for a pack after them. Only the first
 * no-op of a term is certainly not reserved. The first of the entries counts as such.
 */
export const lastUnreserved = (entries: ReadonlyArray<Entry>): LogIndex | undefined =>
  entries.findLast(({ payload, term }, i) => payload._tag !== "Noop" || term !== entries[i - 1]?.term)?.index
