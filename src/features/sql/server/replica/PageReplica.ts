/**
 * One server's replica of a SQL database, for a log whose commands carry changed SQLite pages.
 *
 * Applying a command updates the *ledger* (`PageLedger`: the database's version and a checksum of
 * each page) and the history of changed rows that watches read. Those updates can't fail. The
 * command is also written to the SQLite file, which is rebuilt in the background if it is missing
 * or damaged. The file's *stamp* names the last command that has changed the file.
 */
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { lostIndicesMax } from "../../../../domain/Numbering.ts"
import * as Reply from "../../../../services/machine/encoding/Reply.ts"
import type { NodeAccess } from "../../../../services/machine/interface/EarlyWork.ts"
import { SnapshotPostponed } from "../../../../services/machine/interface/SnapshotPostponed.ts"
import type { ApplyToStore, Committed } from "../../../../services/StateMachine.ts"
import { StorageError } from "../../../../services/Storage.ts"
import { messageOf, propertiesOf } from "../../../../support/Properties.ts"
import type { Head } from "../../engine/Reader.ts"
import { keyOf } from "../../model/Changes.ts"
import { isTransferNotice, replies, storeCommandOf, type Version, withRevision } from "../../model/Messages.ts"
import { pageBytes, partPages } from "../../pages/ChangedPages.ts"
import { ChangeHistory } from "../../pages/ChangeHistory.ts"
import type { PageFile } from "../../pages/PageFile.ts"
import { PageLedger, type Position } from "../../pages/PageLedger.ts"
import { Files } from "../Files.ts"
import type { HostError } from "../SqliteProcess.ts"
import { PageChecks } from "./PageChecks.ts"
import { applyStep, rebuild, type Step, toStep } from "./Rebuilding.ts"
import { deletion, foreign, ReplicaFile } from "./ReplicaFile.ts"
import { attemptsPerLine, cannotWrite, type Parts, pauseMs, type ReplicaKind } from "./ReplicaKind.ts"
import * as SnapshotContent from "./SnapshotContent.ts"
import { applyPart } from "./StoreParts.ts"

/** Callbacks through which the leader learns of applied commands and of the loss of the file. */
export interface Observer {
  readonly onApplied: (version: Version) => void
  readonly onLoss: () => void
}

export const again = replies.encode({ _tag: "Again" })

/** Replaces `again` for a command with `isForLevel3`, which logs of earlier releases have. */
const conflict = replies.encode({ _tag: "Conflict" })

const received = Reply.success(new Uint8Array())

/** Other programs, such as `sqlite3`, see a commit after at most this many milliseconds. */
const flushMs = 200

/**
 * A server takes a snapshot once the changed rows that it has recorded for watches exceed the size
 * of the database by this many bytes.
 */
const unpackedBytesMax = 512 << 20

export class PageReplica implements ReplicaKind {
  readonly _tag = "Pages"
  readonly patienceMs = 0
  readonly #parts: Parts
  readonly #files: Files
  readonly history: ChangeHistory
  readonly checks: PageChecks
  ledger = new PageLedger()
  /**
   * The open SQLite file, or `undefined` during a rebuild. After a restart, the file can be ahead
   * of the ledger.
   */
  copy: ReplicaFile | undefined
  /**
   * The error that has caused or is delaying the rebuild of the file. A routine rebuild has none.
   */
  rebuildCause: string | undefined
  isOpen = false
  /** True if, at startup, the log contained the last command that the file had applied. */
  #isInLog = false
  observer: Observer | undefined
  #applied: Array<number> = []
  #rebuilding: Fiber.Fiber<unknown> | undefined
  readonly #dropping = Semaphore.makeUnsafe(1)
  #unpackedBytes = 0
  #unpackedAtSnapshot = 0
  #isTending = false
  #release: (() => void) | undefined

  constructor(parts: Parts) {
    this.#parts = parts
    this.#files = new Files(parts.path, parts.isInThread, Effect.orDie)
    this.history = new ChangeHistory(`${parts.path}-changes`)
    this.checks = new PageChecks({
      ...parts,
      copy: () => this.copy,
      ledger: () => this.ledger,
      onDamage: (copy, error) => this.#lose(copy, error)
    })
  }

  get problem(): string | undefined {
    return this.rebuildCause ?? this.copy?.file.problem
  }

  /** False without a file, and while a snapshot copies it. */
  get canCheckpoint(): boolean {
    return this.copy?.isHeld === false
  }

  show(): Head | undefined {
    const { copy, ledger: { revision } } = this
    if (!this.#parts.present.isOpen() || copy?.file.flush() !== true) return undefined
    // Make the schema number negative, so that it never equals a `StatementReplica`'s schema
    // number.
    return { revision, schema: -1 - copy.file.schema }
  }

  openCopy(): ReplicaFile {
    return new ReplicaFile(this.#files, this.#parts.isInThread)
  }

  /** Stops using the file. */
  readonly drop: Effect.Effect<void> = Effect.suspend(() => {
    const copy = this.copy
    const rebuilding = this.#rebuilding
    this.copy = this.#rebuilding = undefined
    this.#parts.present.closeUnsafe()
    this.observer?.onLoss()
    const closing = [rebuilding && Fiber.interrupt(rebuilding), this.#parts.stopReaders, copy?.close]
    const closed = Effect.all(closing.filter((one) => one !== undefined), { discard: true })
    return Effect.uninterruptible(this.#dropping.withPermit(closed))
  })

  #attempt(node: NodeAccess, isFirst: boolean): Effect.Effect<void, unknown> {
    let made: ReplicaFile | undefined
    const given = { node, files: this.#files, applied: () => this.#applied, open: () => made = this.openCopy() }
    // Only the first attempt trusts the free space. An earlier attempt may have failed at a disk
    // quota, which the free space doesn't show.
    const hasRoom = isFirst && this.#files.hasRoomFor(this.ledger.size * pageBytes)
    const rebuilt = rebuild({ ...given, hasRoom }, ({ revision, staged, stamp }) => {
      const { ledger } = this
      if (revision !== ledger.revision || stamp.sum !== ledger.stamp.sum || staged?.index !== ledger.staged?.index) {
        throw new Error("the log lacks commands")
      }
      this.copy = made
      this.rebuildCause = this.#rebuilding = undefined
      this.#tend()
      this.#parts.present.openUnsafe()
    })
    // After a failure, delete the unfinished file. The log or a transfer may need its disk space.
    const removed = Effect.ignoreCause(this.#files.unlink(this.#parts.path, [".new", ".new-wal"]))
    return Effect.onError(rebuilt, () => Effect.andThen(made?.close ?? Effect.void, removed))
  }

  #shrinkPages(): Effect.Effect<void> {
    return Effect.flatMap(Deferred.await(this.#parts.node), ({ disk }) => disk?.shrinkPages() ?? Effect.void)
  }

  /**
   * Rebuilds the file in the background, once the effect `first` has ended. `problem` is logged as
   * the cause of the rebuild.
   */
  rebuild(problem?: string, first: Effect.Effect<void> = Effect.void): void {
    const { fork, halted, node, path } = this.#parts
    const log = (text: string, cause: string): Effect.Effect<void> => {
      this.rebuildCause = cause
      return Effect.annotateLogs(Effect.logError(text), { path, problem: cause })
    }
    const attempt = (count: number): Effect.Effect<void> =>
      Effect.catchCause(
        Effect.flatMap(Deferred.await(node), (access) => this.#attempt(access, count === 0)),
        (cause) => {
          const error = Cause.squash(cause)
          // The snapshot is damaged too, so stop the server. The file is already marked as
          // unusable, so the next start verifies the snapshot, and then starts without that
          // snapshot.
          if (error instanceof StorageError && error.reason === "Corrupt") {
            return Effect.asVoid(Deferred.die(halted, error))
          }
          const line = count % attemptsPerLine === 0 ? log(cannotWrite, messageOf(error)) : Effect.void
          const paused = Effect.all([line, this.#shrinkPages(), Effect.sleep(pauseMs)])
          return Effect.andThen(paused, () => attempt(count + 1))
        }
      )
    const dropped = fork(this.drop)
    const text =
      "the file of a database is damaged, and this server rebuilds it from its snapshot and its log: check the disk"
    // The damage may have been found in the middle of applying a command. Yield, so that this
    // command finishes before the new file is compared with the ledger.
    const reported = problem === undefined ? Effect.void : Effect.andThen(log(text, problem), Effect.yieldNow)
    const rebuilding = fork(
      reported.pipe(Effect.andThen(Fiber.await(dropped)), Effect.andThen(first), Effect.andThen(attempt(0)))
    )
    if (this.copy === undefined) this.#rebuilding = rebuilding
  }

  /**
   * See `DiskUser.vacate`. Deletes the file, and rebuilds it after `until`. If a snapshot is
   * restored first, that cancels the wait, and the restore rebuilds the file itself.
   */
  vacate(until: Effect.Effect<void>): Effect.Effect<void> {
    const removed = Deferred.makeUnsafe<void>()
    const removing = Effect.ensuring(
      Effect.ignoreCause(Effect.suspend(() => this.#files.remove())),
      Deferred.succeed(removed, undefined)
    )
    this.rebuild(undefined, Effect.andThen(removing, until))
    return Effect.asVoid(Effect.timeoutOption(Deferred.await(removed), pauseMs))
  }

  /**
   * Rebuilds the file after an operation on `copy` has failed, unless `copy` is no longer in use.
   */
  #lose(copy: ReplicaFile, error: unknown): void {
    if (copy === this.copy) this.rebuild(messageOf(error))
  }

  /**
   * Rebuilds the database if one of its files on disk was deleted. Call it after using a new SQLite
   * connection, because a connection that was opened while a file was missing may have returned old
   * rows.
   */
  rebuildIfDeleted(): void {
    if (this.copy?.file.isDeleted === true) this.rebuild(deletion)
  }

  /**
   * Runs work that syncs the file. A full disk only postpones that work. After a failed sync, the
   * file's content is uncertain, so it is rebuilt.
   */
  #syncing(work: (copy: ReplicaFile) => Effect.Effect<unknown, HostError>): Effect.Effect<void> {
    const { copy } = this
    if (copy === undefined) return Effect.void
    return Effect.catchCause(Effect.asVoid(work(copy)), (cause) =>
      Effect.sync(() => {
        const error = Cause.squash(cause)
        if (Cause.hasDies(cause) || propertiesOf(error).isFatal === true) this.#lose(copy, error)
      }))
  }

  readonly checkpoint: Effect.Effect<void> = Effect.suspend(() =>
    Effect.map(this.#syncing((copy) => copy.checkpoint), () => void this.#parts.fork(this.checks.afterCheckpoint))
  )

  readonly checkpointIfDue: Effect.Effect<void> = Effect.suspend(() =>
    this.copy?.isCheckpointDue === true ? this.checkpoint : Effect.void
  )

  /** Returns false if readers don't see all commits yet. */
  #flush(): boolean {
    const file = this.copy?.file
    if (file?.flush() !== false) return true
    if (file.isUnreadable) this.rebuild(file.problem)
    return false
  }

  /** Starts the background work after commits: making them visible to readers, and checkpoints. */
  #tend(): void {
    const { fork, isInThread } = this.#parts
    if (isInThread) this.#flush()
    if (this.#isTending || (isInThread && this.copy?.isCheckpointDue !== true)) return
    this.#isTending = true
    fork(Effect.gen({ self: this }, function*() {
      do {
        if (!isInThread) yield* Effect.sleep(flushMs)
        // Sync the WAL while the parts of a large transaction arrive. Otherwise one long sync at
        // the end of the transaction would have to write all of them.
        if (this.ledger.staged !== undefined) yield* this.#syncing((copy) => copy.sync("wal"))
        yield* this.checkpointIfDue
      } while (!this.#parts.isInThread && !this.#flush())
      this.#isTending = false
    }))
  }

  #withFile(index: number, change: (file: PageFile) => void): void {
    const { copy } = this
    if (copy === undefined || copy.file.stamp.index >= index) return
    try {
      change(copy.file)
    } catch (error) {
      this.#lose(copy, error)
    }
  }

  /**
   * Compares the file with the ledger. The file's stamp names its last command. If the file was
   * ahead at startup, the comparison waits until the ledger has reached that command.
   */
  #compareStamps(index: number): void {
    const { copy, ledger } = this
    if (copy === undefined || !ledger.isShared || copy.file.stamp.index > index) return
    const difference = copy.meet(ledger)
    if (difference !== undefined) this.#lose(copy, difference)
  }

  #requestSnapshot(isWanted: (node: NodeAccess) => boolean = () => true): void {
    const { fork, node } = this.#parts
    fork(Effect.flatMap(Deferred.await(node), (access) => isWanted(access) ? access.requestSnapshot : Effect.void))
  }

  /**
   * Counts the uncompressed bytes of changed rows, and requests a snapshot once there are many. The
   * log stores these rows compressed, so even a short log could take long to replay at startup.
   */
  #countUnpacked(changes: ReadonlyArray<Uint8Array>): void {
    for (const { length } of changes) this.#unpackedBytes += length
    if (this.#unpackedBytes - this.#unpackedAtSnapshot < unpackedBytesMax + this.ledger.usedBytes) return
    this.#unpackedAtSnapshot = this.#unpackedBytes
    this.#requestSnapshot()
  }

  #take(step: Step): Uint8Array {
    const { at: { index, term }, command: { serial }, part: { end } } = step
    const { isShared: wasShared, revision: before } = this.ledger
    const changes = applyStep(step, this.ledger, (change) => this.#withFile(index, change))
    // `isShared` turns true when an older database, whose log had SQL statements, has been
    // converted to pages. Take a snapshot then. Otherwise each start would replay the old
    // statements and repeat the conversion.
    if (this.ledger.isShared && !wasShared) this.#requestSnapshot()
    this.#applied.push(index)
    this.observer?.onApplied({ term, serial })
    if (end === undefined) return received
    if (this.ledger.versions.becomesDue()) this.#requestSnapshot(({ disk }) => disk?.sharesPages() === true)
    if (step.part.isPacked === true) this.#countUnpacked(changes)
    if (index - before >= lostIndicesMax) this.history.markGap(before, index)
    const isUnrecorded = end.isUnrecorded === true && end.size !== undefined
    if (isUnrecorded || changes.some(({ length }) => length === 0)) this.history.clear(keyOf(index))
    else this.history.addAll(index, changes)
    return withRevision(end.reply, index)
  }

  /** Applies commands to the ledger and the file, without running SQL or waiting for the disk. */
  readonly apply = Effect.fnUntraced(
    function*(this: PageReplica, commands: ReadonlyArray<Committed>, store?: ApplyToStore) {
      const results: Array<Uint8Array> = []
      let pages = 0
      for (const committed of commands) {
        const unpackedBefore = this.#unpackedBytes
        const step = toStep(committed, committed.command)
        if (step === undefined && isTransferNotice(committed.command)) this.checks.onTransferAnnounced(committed.term)
        const misfit = step && this.ledger.misfit(step.command.base, step.part, step.patches)
        if (misfit === "Damaged" && this.observer !== undefined) this.#parts.fork(this.checks.suspect)
        if (step === undefined || misfit !== undefined) {
          results.push(step === undefined ? Reply.unreadable : step.command.isForLevel3 === true ? conflict : again)
        } else {
          const command = storeCommandOf(committed.command)
          const reply = command && (yield* applyPart(store, { ...committed, command }))
          results.push(reply === undefined ? this.#take(step) : replies.encode({ _tag: "StoreRefused", reply }))
        }
        this.#compareStamps(committed.index)
        // Decide when to yield by the number of pages, and not by the size of the commands. A short
        // command can change many pages, or unpack to large rows.
        pages += (step?.patches.length ?? 0) + (this.#unpackedBytes - unpackedBefore) / pageBytes
        if (pages < partPages) continue
        pages = 0
        yield* Effect.yieldNow
      }
      this.#tend()
      return results
    }
  )

  readonly endSnapshot: Effect.Effect<void> = Effect.sync(() => this.#release?.())

  /**
   * See `StateMachine.snapshot`. Verifies each page that it reads from the file, so that a damaged
   * page doesn't get into the snapshot.
   */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>> = Effect.gen({ self: this }, function*() {
    yield* this.endSnapshot
    this.ledger.versions.onSnapshotBegun()
    const node = yield* Deferred.await(this.#parts.node)
    const { copy } = this
    const { path } = this.#parts
    const unhold = yield* copy?.hold ?? Effect.succeed(() => {})
    const postponed = (problem: string) => Stream.die(new SnapshotPostponed({ message: `${path}: ${problem}` }))
    if (copy === undefined || copy !== this.copy) {
      unhold()
      return postponed("the file is being rebuilt")
    }
    const view = copy.file.view()
    const release = this.#release = (): void => {
      view.close()
      unhold()
      this.#tend()
    }
    this.#applied.splice(0, this.#applied.findLastIndex((index) => node.commandAt(index) === undefined) + 1)
    this.#unpackedAtSnapshot = this.#unpackedBytes
    const ledger = this.ledger.copy()
    const names = ledger.isShared ? this.ledger.versions.capture(ledger.size, this.ledger.staged) : undefined
    const all = Stream.onEnd(
      SnapshotContent.pagesOf(copy.slices(view, ledger), names),
      Effect.sync(() => names?.onSaved())
    )
    const pages = Stream.catchCause(all, (cause) => {
      if (!Cause.hasDies(cause)) return Stream.failCause(cause)
      const error = Cause.squash(cause)
      if (propertiesOf(error).name !== "Error") this.#lose(copy, error)
      return postponed(messageOf(error))
    })
    return Stream.ensuring(SnapshotContent.write(ledger, this.history, pages), Effect.sync(release))
  })

  /** Uses the file that exists when the server starts. See `StateMachine.reopen`. */
  reopen(copy: ReplicaFile, isInLog: (entry: Position) => boolean): number {
    this.copy = copy
    this.checks.onFound(copy)
    this.#isInLog = isInLog(copy.file.stamp)
    return this.#isInLog && !this.#files.isRetired() ? copy.file.stamp.index : 0
  }

  readonly open: Effect.Effect<void> = Effect.sync(() => {
    if (!this.isOpen) this.#use(new PageLedger())
    this.isOpen = true
  })

  restore<E>(content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> {
    return Effect.gen({ self: this }, function*() {
      if (this.copy === undefined) yield* this.drop
      const ledger = yield* SnapshotContent.readState(content, this.history)
      // If the file must be rebuilt at startup, read the snapshot's pages now to verify them. At
      // this point, the server can still start without a snapshot that proves damaged.
      if (!this.isOpen && !this.#fits(ledger)) yield* Stream.runDrain(content)
      this.#use(ledger)
      this.isOpen = true
    })
  }

  /**
   * Returns true if the file can be kept: it has the same state as `ledger`, or a later state that
   * `ledger` will reach by replaying the log.
   */
  #fits(ledger: PageLedger): boolean {
    const own = this.copy?.file.stamp
    const isAhead = own !== undefined && this.#isInLog && own.index > (ledger.staged?.index ?? ledger.revision)
    const isSame = ledger.staged === undefined && ledger.isShared && own?.index === ledger.stamp.index &&
      own.sum === ledger.stamp.sum
    return (isAhead || isSame) && !this.#files.isRetired()
  }

  /** Makes `ledger` the current state. The file is rebuilt unless `#fits` accepts it. */
  #use(ledger: PageLedger): void {
    const { copy } = this
    const { fork, node } = this.#parts
    this.ledger = ledger
    ledger.versions.beginWith(ledger.size)
    this.#applied = []
    // The file may have been deleted to make room for receiving a snapshot. Before the rebuild,
    // free any disk space that a crash has left unused between the pages in the snapshot storage.
    if (copy === undefined && ledger.size > 1) return this.rebuild(undefined, this.#shrinkPages())
    if (copy === undefined || !this.#fits(ledger)) return this.rebuild()
    const { index } = copy.file.stamp
    copy.file.discard()
    this.#compareStamps(ledger.stamp.index)
    if (copy !== this.copy) return
    this.checks.admit(copy)
    this.#tend()
    // Detect a file that belongs to another database. Its stamp is ahead of the ledger, but the log
    // has no command for this database at that index.
    fork(Effect.map(Deferred.await(node), ({ commandAt }) => {
      if (index > ledger.revision && commandAt(index) === undefined) this.#lose(copy, foreign)
    }))
  }

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.#release?.()
    this.history.close()
    if (this.copy?.file.isPaused === false) this.copy.file.flush()
    return this.drop
  })
}
