/**
 * Recovers from a lost quorum: turns the directory of one stopped server into the directory of a
 * new cluster with that server as its only member. A copy of a single server's directory needs the
 * same, because the original may have given out later indices.
 *
 * The new cluster keeps the server's whole log, including entries that may not have been committed.
 * Configuration entries become no-ops. The cluster gets a new id, so that the old servers and this
 * one refuse each other. The directory also gets a new disk id, because the votes and
 * acknowledgements that were given under the old disk id no longer count. The term is higher than
 * any term that the old cluster can have reached.
 *
 * Session ids and revisions are log indices, and clients may hold some from entries that only the
 * lost servers had. The new cluster must not use those indices again. So its log skips ahead to an
 * index S, above any index that the lost servers can have used. Old entries are still applied at
 * their old indices, because a later entry may refer to such an index, as a conditional write does:
 *
 * ```
 *   before        snapshot 1 … 400 · 401 … 450      (lost: 451 … 9000)
 *   after         snapshot 1 … 400 · 401 … 450      (note: the log moves to S)
 *   first start   snapshot 1 … S · S+1 …
 * ```
 *
 * `titan recover` can't write the snapshot that ends at S, because it does not know the state
 * machine. The server writes that snapshot when it starts, before it takes any request
 * (`domain/Bootstrap.ts`). Until then, S is in the header of the log's last file
 * (`wal/Segment.ts`).
 *
 * The new directory is written beside the old one, and replaces it only once it is complete and
 * durable:
 *
 * ```
 * DIR   DIR.recovering   DIR.recovered   DIR.before-recovery
 * old   some of new                                            written, synced, read back
 * old                    new                                   renamed, the directory above synced
 *                        new             old                   the same
 * new                                    old                   the same
 * ```
 *
 * A crash can therefore leave three situations:
 *
 * - The old directory is still in place. The next recovery writes the new directory again from
 *   scratch, because the old server may have run in the meantime.
 * - No directory is in place, and the complete new one is beside it. The next recovery renames it.
 * - The new directory is in place.
 *
 * The old directory is never written to.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { randomBytes } from "node:crypto"
import * as Path from "node:path"
import type { HardState } from "../../../domain/Command.ts"
import * as Configuration from "../../../domain/Configuration.ts"
import { type Entry, type EntryId, type LogIndex, noop, sizeBytes, type Term } from "../../../domain/Entry.ts"
import * as Numbering from "../../../domain/Numbering.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { type Identity, Storage, StorageError } from "../../../services/Storage.ts"
import * as RestoredId from "../../wire/RestoredId.ts"
import * as DisksFile from "../DisksFile.ts"
import * as DisposableFolders from "../DisposableFolders.ts"
import * as MachineFile from "../MachineFile.ts"
import * as SnapshotFile from "../snapshots/SnapshotFile.ts"
import * as SnapshotRecovery from "../snapshots/SnapshotRecovery.ts"
import * as StorageFile from "../StorageFile.ts"
import { lock } from "../wal/DirectoryLock.ts"
import * as File from "../wal/File.ts"
import { refused } from "../wal/File.ts"
import * as Recovery from "../wal/Recovery.ts"
import * as Segment from "../wal/Segment.ts"
import * as Succession from "./Succession.ts"

/** The contents of a server's directory. */
export interface Held {
  readonly identity: Identity
  readonly hardState: HardState
  /** The configuration in force at the end of the log. */
  readonly configuration: Configuration.Configuration
  /**
   * The snapshot that the log continues from; `undefined` if the log is complete from its first
   * entry.
   */
  readonly snapshot: Snapshot | undefined
  /** The entry before the first one in the log. */
  readonly prev: EntryId
  readonly entries: ReadonlyArray<Entry>
  /**
   * The index to which the log must still skip ahead when the server starts (S in this module's
   * head comment), or 0.
   */
  readonly movesTo: LogIndex
  readonly files: SnapshotRecovery.Found
}

/** The state that `examine` found. Paths are absolute, without symbolic links. */
export type Found =
  /** A server of the old cluster. `recover` would move its directory to `backup`. */
  | { readonly _tag: "Member"; readonly directory: string; readonly backup: string; readonly held: Held }
  /** A server that was recovered, and whose new cluster has not begun yet. */
  | { readonly _tag: "Alone"; readonly directory: string; readonly held: Held }
  /**
   * A recovery that was interrupted before its last step, the rename of the new directory. The old
   * directory is at `backup`.
   */
  | { readonly _tag: "Interrupted"; readonly directory: string; readonly backup: string; readonly held: Held }

export interface Options extends Pick<StorageFile.Options, "segmentBytes"> {
  /**
   * The least number of indices to skip after the log's last entry. By default, the number is
   * derived from the clock (`Succession.ts`). It must not be below `Succession.gap`.
   */
  readonly skippedIndices?: number | undefined
  /** An index that an earlier cluster is known to have reached. */
  readonly aboveIndex?: LogIndex | undefined
}

export const lastHeld = ({ entries, prev }: Held): EntryId => entries[entries.length - 1] ?? prev

const unfinishedPath = (directory: string): string => `${directory}.recovering`

const finishedPath = (directory: string): string => `${directory}.recovered`

const backupPath = (directory: string, number: number): string =>
  `${directory}.before-recovery${number === 1 ? "" : `-${number}`}`

/** Reads and checks a locked directory as its server would when it starts. Changes nothing. */
export const read = Effect.fnUntraced(function*(directory: string) {
  const [first, ...rest] = (yield* Segment.list(directory)).segments
  if (first === undefined) return yield* refused(directory, `${directory} does not contain the state of a server`)
  const { identity } = yield* Segment.readHeader(first)
  yield* DisksFile.read(directory, identity)
  const { log } = yield* Recovery.read(yield* Recovery.readHeaders([first, ...rest], identity.nodeId))
  const files = yield* SnapshotRecovery.examine(directory, identity)
  const { damage, isReset, snapshot } = SnapshotRecovery.decide(directory, files, log)
  if (damage !== undefined) {
    return yield* new StorageError({
      reason: "Corrupt",
      path: directory,
      message: `${damage}. Nothing was changed. Recover another server, or restore a backup`
    })
  }
  const { configuration = Configuration.unknown, hardState = { term: 0, votedFor: undefined } } = log
  const begins = isReset && snapshot !== undefined
    ? { prev: snapshot.last, configuration: snapshot.configuration, entries: [] }
    : { prev: log.prev, configuration, entries: log.entries }
  const inForce = begins.entries.findLast(({ payload }) => payload._tag === "Configuration")?.payload
  const held: Held = {
    ...begins,
    identity,
    hardState,
    snapshot,
    files,
    movesTo: log.movesTo > begins.prev.index ? log.movesTo : 0,
    configuration: inForce?._tag === "Configuration" ? inForce.configuration : begins.configuration
  }
  if (lastHeld(held).index === 0) {
    return yield* refused(
      directory,
      `the log of ${identity.nodeId} in ${directory} is empty: there is nothing to recover`
    )
  }
  return held
})

/** Returns true if the server is the only member of its cluster. */
export const isAlone = ({ configuration, identity: { nodeId } }: Held): boolean =>
  Configuration.members(configuration).join() === nodeId

/** Counts the directories that earlier recoveries have moved aside. */
const countBackups = Effect.fnUntraced(function*(directory: string) {
  const names = yield* File.list(Path.dirname(directory))
  let count = 0
  while (names.includes(Path.basename(backupPath(directory, count + 1)))) count++
  return count
})

/**
 * Resolves the path of a directory, even if only a symbolic link to it is left, and tells whether
 * the directory exists.
 */
const resolvePlace = Effect.fnUntraced(function*(given: string) {
  const path = Path.resolve(given)
  const found = yield* File.realPath(path)
  if (found !== undefined) return { directory: found, isThere: true }
  const target = yield* File.linkTarget(path)
  return { directory: target === undefined ? path : Path.resolve(Path.dirname(path), target), isThere: false }
})

/**
 * Returns the complete new directory if a recovery of `given` was interrupted before its last
 * rename. Returns `undefined` if `given` exists, or if no recovery was interrupted.
 */
export const findInterrupted = Effect.fnUntraced(function*(given: string) {
  const { directory, isThere } = yield* resolvePlace(given)
  return isThere ? undefined : yield* File.realPath(finishedPath(directory))
})

/**
 * Reads and checks everything that `recover` needs, and changes nothing. Locks the directory, as
 * its server would, until the scope closes. Fails with "Locked" while the server runs, with
 * "Failed" if there is nothing to recover, and with any error that the server itself would fail
 * with at its start.
 */
export const examine = Effect.fnUntraced(function*(
  given: string
): Effect.fn.Return<Found, StorageError, Scope.Scope> {
  const { directory, isThere } = yield* resolvePlace(given)
  if (!isThere) {
    const finished = yield* findInterrupted(given)
    if (finished === undefined) return yield* refused(directory, `${directory} does not exist`)
    yield* lock(finished)
    const held = yield* read(finished)
    return { _tag: "Interrupted", directory, backup: backupPath(directory, yield* countBackups(directory)), held }
  }
  yield* lock(directory)
  const held = yield* read(directory)
  if (isAlone(held) && held.movesTo > 0) return { _tag: "Alone", directory, held }
  if (yield* File.isMountPoint(directory)) {
    return yield* refused(
      directory,
      `${directory} is a mount point and cannot be replaced. Move its contents to a subdirectory, recover that one, and `
        + `start the server with the subdirectory as --data-dir`
    )
  }
  return { _tag: "Member", directory, backup: backupPath(directory, 1 + (yield* countBackups(directory))), held }
})

/** The size of one write to the new log, in bytes. */
const batchBytes = 1 << 20

/** Yields the entries after index `after` in batches. Configuration entries become no-ops. */
export function* batchesOf(entries: ReadonlyArray<Entry>, after: LogIndex): Generator<ReadonlyArray<Entry>> {
  let batch: Array<Entry> = []
  let bytes = 0
  for (const entry of entries) {
    if (entry.index <= after) continue
    batch.push(entry.payload._tag === "Configuration" ? { ...entry, payload: noop } : entry)
    bytes += sizeBytes(entry)
    if (bytes < batchBytes) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}

/**
 * Copies the snapshot into the `Storage` of the context. The copy's header names the new cluster.
 */
const copySnapshot = Effect.fnUntraced(function*(
  from: string,
  { files, identity }: Held,
  snapshot: Snapshot,
  configuration: Configuration.Configuration
) {
  const scope = yield* Effect.scope
  const opened = yield* SnapshotFile.make({ directory: from, identity, scope }, files, snapshot).open
  if (opened === undefined) return yield* refused(from, `the snapshot in ${from} is missing`)
  const checked = yield* SnapshotRecovery.check(opened.read, snapshot.sizeBytes)
  if (checked._tag !== "Whole") return yield* refused(from, `the snapshot in ${from} changed while it was being read`)
  const copy = yield* SnapshotFile.copyContent({ ...snapshot, configuration }, opened.content, checked.contentBytes)
  if (typeof copy === "string") return yield* refused(from, `the snapshot in ${from} could not be copied: ${copy}`)
  return copy
}, Effect.scoped)

/**
 * Copies the notes on the state machine. Without them, a later version of the program could misread
 * the log, or start from a different initial state.
 */
const copyNotes = Effect.fnUntraced(function*(from: string, identity: Identity) {
  const { machineNotes } = yield* Storage
  const notes = yield* MachineFile.read(from, identity)
  if (machineNotes !== undefined && notes !== undefined) yield* machineNotes.write(notes)
})

/** The id, configuration, term and index with which the new cluster begins. */
interface Beginning {
  readonly clusterId: string
  readonly alone: Configuration.Configuration
  readonly term: Term
  /** The new cluster's first index, to which the log skips ahead when the server starts. */
  readonly movesTo: LogIndex
}

/** Fails if `index`, at which the new cluster's log would begin, exceeds `Succession.indexMax`. */
export const checkRoom = (directory: string, index: LogIndex): Effect.Effect<void, StorageError> =>
  index <= Succession.indexMax ? Effect.void : Effect.fail(refused(
    directory,
    `the log cannot continue at index ${index}: the largest is ${Succession.indexMax}. Check the clock, or pass a ` +
      "lower --skip-revisions or --above-revision"
  ))

const planRecovered = Effect.fnUntraced(
  function*(directory: string, held: Held, { aboveIndex = 0, skippedIndices }: Options) {
    const nowMs = yield* Clock.currentTimeMillis
    const last = lastHeld(held)
    const source = { clusterId: held.identity.clusterId, last }
    const byClock = skippedIndices === undefined ? Succession.indexAfter(source, nowMs) : undefined
    const afterSource = byClock ?? Math.max(last.index + (skippedIndices ?? Succession.gap), Succession.indexAt(nowMs))
    const movesTo = Math.max(afterSource, Succession.above(aboveIndex))
    yield* checkRoom(directory, movesTo)
    const term = Math.max(held.hardState.term, last.term, Numbering.termAt(nowMs)) + 1
    const clusterId = RestoredId.ofRecovery(held.identity.diskId, nowMs, randomBytes(4).toString("hex"))
    return { clusterId, alone: soleMember(held), term, movesTo } satisfies Beginning
  }
)

/**
 * Records in the header of the last segment that the log must continue at index `movesTo` when the
 * server starts.
 */
const awaitMove = Effect.fnUntraced(function*(directory: string, movesTo: LogIndex) {
  const path = (yield* Segment.list(directory)).segments.at(-1)
  if (path === undefined) return yield* refused(directory, `the log in ${directory} has disappeared`)
  yield* Segment.awaitMove(path, yield* Segment.readHeader(path), movesTo)
})

/** Writes the complete new directory, and returns once it is durable. */
const write = Effect.fnUntraced(function*(
  to: string,
  from: string,
  held: Held,
  { alone, clusterId, movesTo, term }: Beginning,
  options: Pick<Options, "segmentBytes">
) {
  const { entries, identity: { nodeId }, snapshot } = held
  const layer = StorageFile.layer({ ...options, directory: to, clusterId, nodeId })
  const written = Effect.gen(function*() {
    const storage = yield* Storage
    yield* storage.recover(alone)
    const copy = snapshot === undefined ? undefined : yield* copySnapshot(from, held, snapshot, alone)
    yield* storage.persist({
      hardState: { term, votedFor: undefined },
      install: copy === undefined ? undefined : { snapshot: copy, keepsLog: false },
      entries: []
    })
    for (const batch of batchesOf(entries, copy?.last.index ?? 0)) {
      yield* storage.persist({ hardState: undefined, install: undefined, entries: batch })
    }
    yield* copyNotes(from, held.identity)
  })
  yield* Effect.scoped(Effect.provide(written, layer, { local: true })).pipe(
    Effect.provideService(DisposableFolders.IsStaging, true)
  )
  yield* awaitMove(to, movesTo)
})

/** Reads the new directory back and checks that it holds the intended state. */
const verify = (directory: string, from: Held, { alone, movesTo }: Beginning) =>
  Effect.scoped(Effect.gen(function*() {
    yield* lock(directory)
    const held = yield* read(directory)
    const last = lastHeld(held)
    const expected = lastHeld(from)
    const isSame = last.index === expected.index && last.term === expected.term && held.movesTo === movesTo &&
      held.snapshot?.last.index === from.snapshot?.last.index && Configuration.isSame(held.configuration, alone)
    if (isSame) return held
    return yield* refused(
      directory,
      `${directory} was written, but its contents are wrong. This is a bug in Titan: please report it`
    )
  }))

/** Deletes a directory that an earlier recovery wrote. */
const removeWritten = Effect.fnUntraced(function*(directory: string) {
  if ((yield* File.realPath(directory)) === undefined) return
  yield* Effect.scoped(Effect.gen(function*() {
    yield* lock(directory)
    for (const name of yield* File.list(directory)) yield* File.unlink(Path.join(directory, name))
  }))
  yield* File.removeDirectory(directory)
})

/** The configuration with this server as the only member, at its present address. */
const soleMember = ({ configuration, identity: { nodeId } }: Held): Configuration.Configuration => {
  const address = configuration.addresses.get(nodeId)
  return Configuration.ofVoters([nodeId], new Map(address === undefined ? [] : [[nodeId, address]]))
}

/**
 * Recovers the directory that `examine` has checked. Run both in the same scope, so that the
 * directory stays locked. Returns the state of the new cluster once it is durable and in place.
 * After a failure or a crash, running it again completes the recovery.
 */
export const recover = Effect.fnUntraced(function*(
  found: Exclude<Found, { readonly _tag: "Alone" }>,
  { aboveIndex, skippedIndices, ...options }: Options = {}
) {
  const { backup, directory } = found
  const above = Path.dirname(directory)
  const unfinished = unfinishedPath(directory)
  const finished = finishedPath(directory)
  let { held } = found
  if (found._tag === "Member") {
    const beginning = yield* planRecovered(directory, held, { aboveIndex, skippedIndices })
    for (const earlier of [unfinished, finished]) yield* removeWritten(earlier)
    yield* write(unfinished, directory, held, beginning, options)
    held = yield* verify(unfinished, held, beginning)
    yield* File.rename(unfinished, finished)
    yield* File.syncDirectory(above)
    yield* File.rename(directory, backup)
  }
  yield* File.syncDirectory(above)
  yield* File.rename(finished, directory)
  yield* File.syncDirectory(above)
  return held
})
