/**
 * Groups the snapshots and log objects in an archive's folder into *sides*. A side is a set of
 * objects whose hashes show that they fit the same Raft log. A folder has several sides after a
 * *fork*: a cluster and a copy of it have both uploaded to the folder, with different entries.
 *
 * The hashes in the objects' names are usually enough. A log object is downloaded only if just a
 * part of its entries must be compared with another object.
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as LogObject from "../formats/LogObject.ts"
import { type Base, endOf, type LogPart, startOf } from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"

export type Proven = (Base | LogPart) & { readonly proof: Proof.Proof }

export interface Side {
  readonly tip: Proven
  readonly objects: ReadonlySet<Proven>
  /**
   * Set if some of this side's entries, up to `last`, exist only in a log of another side. That
   * happens if the other side has merged the entries before the fork with its own later ones.
   */
  readonly shared: { readonly log: LogPart; readonly last: LogIndex } | undefined
}

/**
 * Sums the hashes of a log's entries after `after`, up to `last`. Returns `undefined` if the log is
 * missing or damaged. That is harmless, because no restore can use such a log.
 */
type Sum = (log: LogPart, after: LogIndex, last: LogIndex) => Effect.Effect<number | undefined, ArchiveError>

/** Creates a `Sum`. It caches the log that it has downloaded last. */
export const summing = (archive: Archive["Service"]): Sum => {
  let latest: { readonly log: LogPart; readonly content: LogObject.Content } | undefined
  return Effect.fnUntraced(function*(log: LogPart, after: LogIndex, last: LogIndex) {
    if (after === last) return 0
    const isWhole = after === startOf(log) && last === log.last
    if (isWhole && log.proof !== undefined) return Proof.add(log.proof.after, -log.proof.before)
    if (latest?.log !== log) latest = { log, content: yield* LogObject.get(archive, log) }
    return Proof.sum(latest.content.batches, after, last)
  }, Effect.catchIf(({ reason }) => reason === "Missing" || reason === "Damaged", () => Effect.undefined))
}

export const differ = (a: number | undefined, b: number | undefined): boolean =>
  a !== undefined && b !== undefined && a !== b

const hashAt = (sum: Sum, object: Proven, index: LogIndex): Effect.Effect<number | undefined, ArchiveError> =>
  "index" in object ? Effect.succeed(object.proof.after) : Effect.map(
    sum(object, startOf(object), index),
    (part) => part === undefined ? undefined : Proof.add(object.proof.before, part)
  )

/**
 * Returns true if two objects have different entries. They must touch or overlap, and `later` must
 * not end before `earlier`.
 */
const contradict = Effect.fnUntraced(function*(sum: Sum, earlier: Proven, later: Proven) {
  const end = endOf(earlier)
  if (earlier.proof.chain === later.proof.chain) return differ(earlier.proof.after, yield* hashAt(sum, later, end))
  // The running hashes of different chains (`Proof.ts`) have different starting points. So compare
  // only the sums of the entries that both objects have.
  const knownAfter = (one: Proven) => "index" in one && Proof.beginsChain(one.proof) ? one.index - 1 : startOf(one)
  const after = Math.max(knownAfter(earlier), knownAfter(later))
  const part = (one: Proven) => "index" in one ? Effect.succeed(one.proof.after) : sum(one, after, end)
  return after < end && differ(yield* part(earlier), yield* part(later))
})

/**
 * Collects the side whose last object is `tip`. Goes back through the earlier objects, and takes
 * each one whose hashes agree with those taken so far.
 */
const sideOf = Effect.fnUntraced(function*(sum: Sum, descending: ReadonlyArray<Proven>, tip: Proven) {
  const objects = new Set([tip])
  const others = descending.filter((one) => endOf(one) > endOf(tip))
  let lowest = tip
  let shared: Side["shared"]
  let touching = [tip]
  for (const object of descending.slice(others.length)) {
    const last = startOf(lowest)
    // If this side has a gap here, look for the missing entries in another side's logs. That side
    // may have merged the last entries before the fork into one log with its own later entries.
    for (const log of shared === undefined && endOf(object) < last ? others : []) {
      if ("index" in log || log.first > last || log.last < last) continue
      if ((yield* hashAt(sum, log, last)) !== lowest.proof.before) continue
      if (log.first < (shared?.log.first ?? Infinity)) shared = { log, last }
      touching.push(log)
    }
    touching = touching.filter((one) => startOf(one) <= endOf(object))
    let agrees = true
    for (const later of touching) agrees &&= !(yield* contradict(sum, object, later))
    if (agrees) {
      objects.add(object)
      touching.push(object)
      if (startOf(object) < last) lowest = object
    } else {
      others.push(object)
    }
  }
  return { tip, objects, shared }
})

/** Returns the sides, the longest first. Objects without hashes belong to none. */
export const of = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  objects: ReadonlyArray<Base | LogPart>
): Effect.fn.Return<ReadonlyArray<Side>, ArchiveError> {
  const sum = summing(archive)
  const descending = objects.filter((one): one is Proven => one.proof !== undefined)
    .toSorted((a, b) => endOf(b) - endOf(a) || startOf(a) - startOf(b))
  const sides: Array<Side> = []
  for (const tip of descending) {
    if (!sides.some((side) => side.objects.has(tip))) sides.push(yield* sideOf(sum, descending, tip))
  }
  return sides
})
