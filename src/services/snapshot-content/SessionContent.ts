/**
 * The content of a snapshot: the table of sessions (`domain/Session.ts`), followed by the data of
 * the state machine.
 *
 * ```
 * content  = format u8 (1) · timeMs u48 · timeoutMs u48 · count u32 · session × count · what the state machine wrote
 * session  = length u32 · id u48 · lastUsedMs u48 · firstKept u48 · answer × …         (integers are big-endian)
 * answer   = sequence u48 · length u32 · result
 * ```
 *
 * Format 3 has the feature level after the first byte: level u48 · index u48 of the entry that
 * raised the level. Servers write format 3 once the level is above 0, so that programs without
 * feature levels refuse the snapshot.
 *
 * Format 4 is format 3 with an owner in each session, after `firstKept`: length u8 · name, ASCII.
 * The length 0 stands for no owner. Servers write it only while a session has an owner.
 *
 * Format 2 consists of the format byte alone. It stands for the initial state of the state machine,
 * without sessions. Earlier versions of `titan recover` write it for a log without a snapshot. A
 * server replaces such a snapshot at startup.
 *
 * Format 5 has an earlier state and the log entries to replay on that state (`ReplayContent.ts`). A
 * server replaces such a snapshot at startup, too.
 *
 * The length of a session counts the bytes that follow it. Sessions are written and read one at a
 * time, so a large table does not block the process.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Raised } from "../../domain/Levels.ts"
import { type Captured, nothingSaved, type Saved, type SavedSession } from "../../domain/Session.ts"
import * as Bytes from "../../support/Bytes.ts"
import { look, type Plan, skip } from "../../support/CuttingPlan.ts"
import { Incoming, lengthOf } from "./ContentFrames.ts"
import * as SnapshotSeek from "./SnapshotSeek.ts"

const format = 1
const initialFormat = 2
const levelFormat = 3
const ownersFormat = 4
export const replayFormat = 5
const headBytes = 17
/** The bytes that the feature level adds to the head, the fields before the first session. */
const levelBytes = 12
const sessionBytes = 18
const answerBytes = 10

/** Approximate size of a piece, in bytes. Between pieces the process does other work. */
const pieceBytes = 64 << 10

export const toDataView = (bytes: Uint8Array): DataView =>
  new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength)

export const writeU48 = (view: DataView, at: number, value: number): void => {
  view.setUint16(at, Math.floor(value / 2 ** 32))
  view.setUint32(at + 2, value % 2 ** 32)
}

export const readU48 = (view: DataView, at: number): number => view.getUint16(at) * 2 ** 32 + view.getUint32(at + 2)

/** Writes the level of format 3 or 4. */
const writeLevel = (view: DataView, { index, level }: Raised): void => {
  writeU48(view, 1, level)
  writeU48(view, 7, index)
}

const encodeHead = ({ count, hasOwners, timeMs, timeoutMs }: Captured, level: Raised | undefined): Uint8Array => {
  const at = level === undefined ? 0 : levelBytes
  const bytes = new Uint8Array(headBytes + at)
  const view = toDataView(bytes)
  if (hasOwners && level === undefined) throw new Error("a session has an owner at feature level 0")
  view.setUint8(0, level === undefined ? format : hasOwners ? ownersFormat : levelFormat)
  if (level !== undefined) writeLevel(view, level)
  writeU48(view, at + 1, timeMs)
  writeU48(view, at + 7, timeoutMs)
  view.setUint32(at + 13, count)
  return bytes
}

interface Head {
  readonly timeMs: number
  readonly timeoutMs: number
  readonly count: number
  readonly level?: Raised
}

const hasLevel = (found: number | undefined): boolean => found === levelFormat || found === ownersFormat

/** Decodes a head of format 1, 3 or 4. */
const decodeHead = (bytes: Uint8Array): Head => {
  const view = toDataView(bytes)
  const at = bytes.length - headBytes
  return {
    timeMs: readU48(view, at + 1),
    timeoutMs: readU48(view, at + 7),
    count: view.getUint32(at + 13),
    ...(at === 0 ? {} : { level: { level: readU48(view, 1), index: readU48(view, 7) } })
  }
}

const encodeSession = (
  { answers, firstKept, id, lastUsedMs, owner = "" }: SavedSession,
  hasOwners: boolean
): Uint8Array => {
  const answersAt = sessionBytes + (hasOwners ? 1 + owner.length : 0)
  const size = answers.reduce((sum, { result }) => sum + answerBytes + result.length, answersAt)
  const bytes = new Uint8Array(4 + size)
  const view = toDataView(bytes)
  view.setUint32(0, size)
  writeU48(view, 4, id)
  writeU48(view, 10, lastUsedMs)
  writeU48(view, 16, firstKept)
  if (hasOwners) bytes.set([owner.length, ...Array.from(owner, (one) => one.charCodeAt(0))], 4 + sessionBytes)
  let at = 4 + answersAt
  for (const { result, sequence } of answers) {
    writeU48(view, at, sequence)
    view.setUint32(at + 6, result.length)
    bytes.set(result, at + answerBytes)
    at += answerBytes + result.length
  }
  return bytes
}

/** Decodes a session from its bytes without their length. */
const decodeSession = (bytes: Uint8Array, hasOwners: boolean): SavedSession => {
  const view = toDataView(bytes)
  const answersAt = sessionBytes + (hasOwners ? 1 + view.getUint8(sessionBytes) : 0)
  const owner = String.fromCharCode(...bytes.subarray(sessionBytes + 1, answersAt))
  const answers: Array<SavedSession["answers"][number]> = []
  for (let at = answersAt; at < bytes.length;) {
    const end = at + answerBytes + view.getUint32(at + 6)
    // Copy the result, because a view would keep the whole piece of the snapshot in memory.
    answers.push({ sequence: readU48(view, at), result: new Uint8Array(bytes.subarray(at + answerBytes, end)) })
    at = end
  }
  const session = { id: readU48(view, 0), lastUsedMs: readU48(view, 6), firstKept: readU48(view, 12), answers }
  return owner === "" ? session : { ...session, owner }
}

/** Encodes the table in pieces of several sessions. */
function* encoded(captured: Captured, level: Raised | undefined): Generator<Uint8Array> {
  let parts: Array<Uint8Array> = [encodeHead(captured, level)]
  let bytes = headBytes
  for (const session of captured.sessions()) {
    const part = encodeSession(session, captured.hasOwners)
    parts.push(part)
    bytes += part.length
    if (bytes < pieceBytes) continue
    yield Bytes.concat(parts)
    parts = []
    bytes = 0
  }
  if (parts.length > 0) yield Bytes.concat(parts)
}

/**
 * Returns the content of a snapshot: the table, followed by the data of the state machine. `level`
 * is the feature level in force; `undefined` stands for 0.
 */
export const write = (
  captured: Captured,
  machine: Stream.Stream<Uint8Array>,
  level?: Raised
): Stream.Stream<Uint8Array> =>
  Stream.fromIterable(encoded(captured, level), { chunkSize: 1 }).pipe(
    Stream.mapEffect((piece) => Effect.as(Effect.yieldNow, piece)),
    Stream.concat(machine)
  )

/**
 * Returns the content of a snapshot with another feature level. The content must already have a
 * level above 0, because only then does its format have a field for the level.
 */
export const withLevel = <E>(content: Stream.Stream<Uint8Array, E>, level: Raised): Stream.Stream<Uint8Array, E> =>
  Stream.suspend(() => {
    const beginning = new Uint8Array(1 + levelBytes)
    writeLevel(toDataView(beginning), level)
    let at = 0
    return Stream.map(content, (piece) => {
      if (at >= beginning.length) return piece
      const changed = piece.slice()
      if (at === 0) beginning[0] = piece[0] === ownersFormat ? ownersFormat : levelFormat
      changed.set(beginning.subarray(at, at + piece.length))
      at += piece.length
      return changed
    })
  })

/**
 * Skips the table of sessions, and returns the feature level. Returns `undefined` at once for a
 * format without a level.
 */
export function* skipSessions(): Plan<"Plain", number | undefined> {
  const head = yield look(headBytes + levelBytes)
  if (!hasLevel(head[0])) return undefined
  const { count, level } = decodeHead(head)
  for (let i = 0; i < count; i++) yield skip(lengthOf(yield look(4)))
  return level?.level
}

const endsEarly = (): Error => new Error("the snapshot ends within its sessions")

/**
 * Reads the table of sessions. Content that `write` did not write is a defect rather than an error,
 * because the snapshot's checksum has already been verified.
 */
const readTable = Effect.fnUntraced(function*<E>(incoming: Incoming<E>, found: number): Effect.fn.Return<Read, E> {
  if (found !== format && !hasLevel(found)) {
    const problem =
      `the snapshot's sessions have format ${found}, and this version of Titan reads formats ${format} to ${replayFormat}`
    throw new Error(`${problem}: run the version that wrote it`)
  }
  const { count, ...head } = decodeHead(yield* incoming.take(hasLevel(found) ? headBytes + levelBytes : headBytes))
  const sessions: Array<SavedSession> = []
  while (sessions.length < count) sessions.push(decodeSession(yield* incoming.frame, found === ownersFormat))
  return { ...head, sessions }
})

export interface Read extends Saved {
  readonly level?: Raised
  /** Present if the content stands for the initial state. */
  readonly isInitial?: true
  /** Present if the content has entries that must be replayed first (format 5). */
  readonly needsReplay?: true
}

/**
 * Reads the sessions, then passes the state machine's data and the feature level to `restore`,
 * which need not read all of the data. If the result has `isInitial` or `needsReplay`, `restore`
 * has not been called.
 */
export const read = <E, E2>(
  content: Stream.Stream<Uint8Array, E>,
  restore: (machine: Stream.Stream<Uint8Array, E>, level: Raised | undefined) => Effect.Effect<void, E2>
): Effect.Effect<Read, E | E2> =>
  Effect.scoped(Effect.gen(function*() {
    const incoming = new Incoming<E>(yield* Stream.toPull(content), endsEarly)
    const [found] = yield* incoming.peek(1)
    if (found === undefined) throw endsEarly()
    if (found === initialFormat) return { ...nothingSaved, isInitial: true }
    if (found === replayFormat) return { ...nothingSaved, needsReplay: true }
    const saved = yield* readTable(incoming, found)
    yield* restore(SnapshotSeek.attach(incoming.rest, SnapshotSeek.of(content)), saved.level)
    return saved
  }))
