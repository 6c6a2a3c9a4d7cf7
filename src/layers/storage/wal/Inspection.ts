/**
 * Reads a write-ahead log for display. Unlike `Recovery.ts`, it continues after damage, with
 * everything that is still readable. It changes nothing and takes no lock, so it can read a copy,
 * or the directory of a running server, whose last record may be incomplete.
 */
import * as Effect from "effect/Effect"
import type { Buffer } from "node:buffer"
import * as Path from "node:path"
import type { HardState } from "../../../domain/Command.ts"
import type { Configuration } from "../../../domain/Configuration.ts"
import type { Entry, EntryId, LogIndex } from "../../../domain/Entry.ts"
import type { Identity, StorageError } from "../../../services/Storage.ts"
import * as File from "./File.ts"
import * as Record from "./Record.ts"
import { endOfContent } from "./Recovery.ts"
import * as Segment from "./Segment.ts"

export interface Damage {
  readonly path: string
  /** The offset at which the damage was detected, in bytes. */
  readonly at: number
  readonly problem: string
}

/** The contents of one segment file. */
export interface Inspected {
  readonly path: string
  readonly sizeBytes: number
  readonly firstSequence: number
  readonly lastSequence: number
  /** The offset at which the file's records end. */
  readonly endsAt: number
  /**
   * The offset of a torn record at the end of the file, which a crash left and which was never
   * acknowledged. The next start removes it.
   */
  readonly tornAt: number | undefined
}

export interface Log {
  readonly identity: Identity | undefined
  readonly segments: ReadonlyArray<Inspected>
  /** Each change of term or vote, with the number of the record that made it. */
  readonly votes: ReadonlyArray<HardState & { readonly sequence: number }>
  /**
   * The entry before the first one of the log. Earlier entries may still be on disk, but are not
   * needed any more.
   */
  readonly prev: EntryId | undefined
  /** The configuration in force at `prev`. */
  readonly configuration: Configuration | undefined
  /**
   * The first index of the new cluster, if `titan recover` has made this directory and the log has
   * not yet skipped ahead to that index. The server makes the jump when it starts
   * (`domain/Bootstrap.ts`).
   */
  readonly movesTo: LogIndex | undefined
  /**
   * The entries in order of index. If several records have an entry with the same index, the last
   * one counts. Some entries may be missing because of damage.
   */
  readonly entries: ReadonlyArray<Entry>
  readonly damages: ReadonlyArray<Damage>
}

/** The first and the last index of the entries to return. */
export interface Range {
  readonly from: number
  readonly to: number
}

interface State {
  readonly range: Range
  readonly damages: Array<Damage>
  readonly votes: Array<HardState & { readonly sequence: number }>
  readonly entries: Array<Entry>
  prev: EntryId | undefined
  configuration: Configuration | undefined
  sequence: number
}

const take = (state: State, sequence: number, { configuration, entries, hardState, start }: Record.Parts): void => {
  const last = state.votes.at(-1)
  if (hardState !== undefined && (last?.term !== hardState.term || last.votedFor !== hardState.votedFor)) {
    state.votes.push({ ...hardState, sequence })
  }
  state.configuration = configuration ?? state.configuration
  state.prev = start?.prev ?? state.prev
  // A snapshot has replaced all earlier entries.
  if (start?.keepsLog === false) state.entries.length = 0
  const first = entries[0]?.index ?? Infinity
  while ((state.entries.at(-1)?.index ?? -1) >= first) state.entries.pop()
  for (const entry of entries) {
    if (entry.index >= state.range.from && entry.index <= state.range.to) state.entries.push(entry)
  }
  state.sequence = sequence
}

/** Reads the records of a file. Skips damaged bytes if another record follows them. */
const readRecords = (state: State, path: string, bytes: Buffer, isLast: boolean) => {
  const mark = bytes.subarray(28, 28 + Record.markBytes)
  const damaged = (at: number, problem: string) => void state.damages.push({ path, at, problem })
  for (let at = Segment.headerBytes;;) {
    const found = Record.decode(bytes, at, mark)
    if (found._tag === "Whole") {
      if (found.sequence !== state.sequence + 1) {
        damaged(at, `found record ${found.sequence} instead of ${state.sequence + 1}`)
      }
      take(state, found.sequence, found.parts)
      at = found.end
      continue
    }
    const later = Record.findLater(bytes, at + Record.markBytes, mark, state.sequence + 1)
    if (later !== -1) {
      damaged(at, `${found.problem}, but the later record at byte ${later} proves that a durable record was here`)
      // Continue the numbering at the later record, so that the records in between, which were just
      // reported, are not reported again as missing.
      state.sequence = bytes.readUIntBE(later + Record.markBytes, 6) - 1
      at = later
      continue
    }
    const end = endOfContent(bytes, at)
    if (end === at) return { endsAt: at, tornAt: undefined }
    if (isLast && found._tag === "Broken" && Record.isTorn(bytes, at, end, mark)) return { endsAt: at, tornAt: at }
    damaged(at, found.problem)
    return { endsAt: at, tornAt: undefined }
  }
}

/** Describes an error without the advice for operators that its full `message` contains. */
const describeDamage = ({ message, problem }: StorageError): string => problem ?? message

const sequenceIn = (path: string): number => Number(Path.basename(path, ".wal"))

/** Reads a file, and its header if that is valid. */
const readFile = Effect.fnUntraced(function*(state: State, path: string) {
  const { bytes, sizeBytes } = yield* Effect.acquireUseRelease(
    File.open(path, "r"),
    (fd) =>
      Effect.flatMap(
        File.fileSize(fd, path),
        (sizeBytes) =>
          Effect.map(File.read(fd, path, Math.min(sizeBytes, Segment.sizeBytesMax)), (bytes) => ({ bytes, sizeBytes }))
      ),
    File.close
  )
  const made = bytes.length < Segment.headerBytes ? sizeBytes : bytes.readUIntBE(16, 6)
  // Check the header against the size that it states itself, not the file's. A truncated copy is
  // then still read as far as it goes.
  const header = yield* Effect.result(Segment.decodeHeader(path, bytes, made))
  if (header._tag === "Failure") state.damages.push({ path, at: 0, problem: describeDamage(header.failure) })
  else if (made !== sizeBytes) {
    state.damages.push({ path, at: sizeBytes, problem: `it ends here, but was created with ${made} bytes` })
  }
  return { bytes, sizeBytes, header: header._tag === "Success" ? header.success : undefined }
})

/** Reads all segments of the log in `directory`. Fails only if they can't be read at all. */
export const inspect = Effect.fnUntraced(function*(directory: string, range: Range) {
  const paths = (yield* Segment.list(directory)).segments
  const state: State = {
    range,
    damages: [],
    votes: [],
    entries: [],
    prev: undefined,
    configuration: undefined,
    sequence: sequenceIn(paths[0] ?? "1.wal") - 1
  }
  const segments: Array<Inspected> = []
  let identity: Identity | undefined
  let movesTo = 0
  for (const [i, path] of paths.entries()) {
    const { bytes, header, sizeBytes } = yield* readFile(state, path)
    identity ??= header?.identity
    movesTo = header?.movesTo ?? movesTo
    const firstSequence = sequenceIn(path)
    if (firstSequence !== state.sequence + 1) {
      const problem = `records ${state.sequence + 1} to ${firstSequence - 1} are missing before it`
      state.damages.push({ path, at: 0, problem })
      state.sequence = firstSequence - 1
    }
    const isReadable = bytes.length >= Segment.headerBytes
    const found = isReadable
      ? readRecords(state, path, bytes, i === paths.length - 1)
      : { endsAt: bytes.length, tornAt: undefined }
    segments.push({ path, sizeBytes, firstSequence, lastSequence: state.sequence, ...found })
    if (i < paths.length - 1 || header?.isClosable !== true) continue
    const closing = yield* Effect.result(Segment.readClosing(path, header, bytes, state.sequence + 1))
    if (closing._tag === "Success" && closing.success === "None") continue
    state.damages.push({ path, at: Segment.closingAt, problem: "the file that follows it is missing" })
  }
  const { configuration, damages, entries, prev, votes } = state
  return {
    identity,
    segments,
    votes,
    prev,
    configuration,
    movesTo: movesTo > (prev?.index ?? 0) ? movesTo : undefined,
    entries,
    damages
  } satisfies Log
})
