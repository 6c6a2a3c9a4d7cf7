/**
 * Limits how many of the archive's snapshots (bases) a server lists and remembers. Uploads need
 * only the first and the latest ones. Expiry and the search for gaps work with samples of the
 * others.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import { latestBases, samplesPerKeep } from "../Limits.ts"

interface Folder {
  readonly archive: Archive["Service"]
  readonly history: string
  readonly keepMs: number
}

/**
 * Keeps the latest bases, and samples of the others. A sample is the first base of its time slot,
 * so it remains a sample when later bases arrive.
 */
const thin = (bases: ReadonlyArray<ObjectNames.Base>, keepMs: number): ReadonlyArray<ObjectNames.Base> => {
  const slots = bases.map(({ timeMs }) => Math.floor(timeMs * samplesPerKeep / keepMs))
  const [first, ...samples] = bases.slice(0, -latestBases).filter((_, i) => slots[i] !== slots[i - 1])
  if (first === undefined) return bases
  // Copy the names, because a substring can keep the whole page of the listing in memory.
  return structuredClone([first, ...samples.slice(-2 * samplesPerKeep), ...bases.slice(-latestBases)])
}

/**
 * Returns `known`, brought up to date. If many bases are known, it lists only the latest ones
 * again. It then lists all bases only if those latest ones have all disappeared.
 */
export const list = Effect.fnUntraced(function*(
  { archive, history, keepMs }: Folder,
  known: ReadonlyArray<ObjectNames.Base>
): Effect.fn.Return<ReadonlyArray<ObjectNames.Base>, ArchiveError> {
  const listFrom = (from: number): Effect.Effect<ReadonlyArray<ObjectNames.Base>, ArchiveError> =>
    Stream.runFold(
      Stream.grouped(ObjectNames.bases(archive, history, from), 10 * latestBases),
      (): ReadonlyArray<ObjectNames.Base> => [],
      (kept, page) => thin([...kept, ...page], keepMs)
    )
  const from = known.at(-latestBases)?.index
  if (from === undefined) return yield* listFrom(0)
  const latest = yield* listFrom(from)
  if (latest.length === 0) return yield* listFrom(0)
  // Read the first base again, because another server may have deleted the oldest ones as expired.
  const [first] = yield* Stream.runCollect(Stream.take(ObjectNames.bases(archive, history), 1))
  if (first === undefined || first.index >= from) return latest
  return thin([first, ...known.filter(({ index }) => first.index < index && index < from), ...latest], keepMs)
})
