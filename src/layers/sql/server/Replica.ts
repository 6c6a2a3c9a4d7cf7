/**
 * One server's database. Its log has statements up to feature level 3, and pages from then on.
 * This module passes each request to the replica that the log needs.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { closeSync, existsSync, openSync, readSync, statSync } from "node:fs"
import { firstLevel } from "../../../domain/Features.ts"
import type { NodeAccess } from "../../../services/machine/EarlyWork.ts"
import type { ApplyToStore, Committed } from "../../../services/StateMachine.ts"
import { loadSchema } from "../engine/MissingFunctions.ts"
import type { Head } from "../engine/Reader.ts"
import type { Additions } from "../engine/UserFunctions.ts"
import { chunks } from "../model/Changes.ts"
import { orUndefined, type Outcome, type Statement } from "../model/Messages.ts"
import { DatabaseSync } from "../model/Sqlite.ts"
import { PageLedger, type Position } from "../pages/PageLedger.ts"
import { Uint32List } from "../pages/Uint32List.ts"
import { Checkpoints } from "./Checkpoints.ts"
import { PageReplica, type Parts } from "./PageReplica.ts"
import { Readers } from "./Readers.ts"
import { ReadSnapshots } from "./ReadSnapshots.ts"
import type { ReplicaFile } from "./ReplicaFile.ts"
import * as SnapshotContent from "./SnapshotContent.ts"
import { inProcess, inThread } from "./SqliteProcess.ts"
import type { StatementReplica } from "./StatementReplica.ts"
import { Watches } from "./Watches.ts"

/** Returns true for a SQLite file in WAL mode. Opening another one could change it. */
const hasWal = (path: string): boolean => {
  const file = openSync(path, "r")
  const head = Buffer.alloc(19)
  try {
    return readSync(file, head) === head.length && head[18] === 2
  } finally {
    closeSync(file)
  }
}

/** Opens the file that a start finds. Throws if SQLite sees damage, which a `PageFile` ignores. */
const openFound = (path: string, pages: PageReplica): ReplicaFile => {
  const strict = new DatabaseSync(path, { readOnly: true })
  try {
    loadSchema(strict)
    return pages.openCopy()
  } finally {
    strict.close()
  }
}

/** Loads the code for old logs. A simulation runs it first, because it can't wait for a promise. */
export const loadStatements = Effect.runSync(
  Effect.cached(Effect.uninterruptible(Effect.promise(() => import("./StatementReplica.ts"))))
)

/** A checkpoint can't empty the WAL during a read, so a long WAL gets another one this often. */
const shortenMs = 2000

/** The further checkpoints before a snapshot. They are few, because an export reads for long. */
const retries = { max: 10, pauseMs: 50 } as const

export class Replica {
  readonly #parts: Parts
  readonly additions: Additions | undefined
  readonly pages: PageReplica
  /** Present while the file is one that statements have made. */
  statements: StatementReplica | undefined
  readonly readers: Readers
  readonly snapshots: ReadSnapshots
  readonly watches: Watches
  /** Open while the file can be read. */
  readonly present = Latch.makeUnsafe(false)
  /** Opens at the feature level of pages. */
  readonly hasPages = Latch.makeUnsafe(false)
  /** Opens at the feature level of packed changes. */
  readonly hasPacking = Latch.makeUnsafe(false)
  readonly node = Deferred.makeUnsafe<NodeAccess>()
  /** See `StateMachine.halted`. */
  readonly halted = Deferred.makeUnsafe<never>()
  /** A subscription may open the file at the same time as the apply loop. */
  readonly #opening = Semaphore.makeUnsafe(1)
  isOpen = false
  /** True if the log had the last command of the file at the start. */
  #isInLog = false

  constructor(given: Pick<Parts, "path" | "isInThread" | "fork">, additions?: Additions, nowMs?: () => number) {
    this.additions = additions
    const { isInThread, path } = given
    const { halted, node, present } = this
    const stopReaders = Effect.suspend(() => {
      if (this.statements !== undefined) this.watches.stop()
      return Effect.all([this.snapshots.stop, this.readers.stop], { concurrency: 2, discard: true })
    })
    this.#parts = { ...given, halted, node, present, stopReaders }
    this.pages = new PageReplica(this.#parts)
    // The WAL must grow while a snapshot copies the main file.
    const walBytes = (): number =>
      (this.statements ?? this.pages.copy)?.isHeld === false ? orUndefined(() => statSync(`${path}-wal`).size) ?? 0 : 0
    const checkpoint = Effect.suspend(() => (this.statements ?? this.pages).checkpoint)
    const options = { path, additions, nowMs }
    const makeHost = isInThread ? inThread : inProcess
    const hasFile = (): boolean => present.isOpen()
    this.readers = new Readers(options, makeHost, present, new Checkpoints(walBytes, checkpoint))
    this.snapshots = new ReadSnapshots({ options, makeHost, fork: given.fork, hasFile, walBytes, checkpoint })
    this.watches = new Watches(() => this.statements ?? this.pages.history)
    if (!isInThread) given.fork(Effect.forever(Effect.delay(this.shortenWal, shortenMs)))
  }

  /** Empties a long WAL, because a start reads all of it, and a new writer copies it. */
  readonly shortenWal: Effect.Effect<void> = Effect.suspend(() =>
    this.pages.copy?.isWalLong === true ? this.pages.checkpoint : Effect.void
  )

  get revision(): number {
    return this.statements?.state.revision ?? this.pages.ledger.revision
  }

  get bytes(): number {
    return this.statements?.state.bytes ?? this.pages.ledger.usedBytes
  }

  get problem(): string | undefined {
    const [ofStatements] = this.statements?.problems.values() ?? []
    return ofStatements ?? this.pages.problem ?? this.pages.copy?.file.problem
  }

  /** See `Readers.readAtOnce`. After an error of the file, a process reads it, and reports that. */
  readAtOnce(statement: Statement): Outcome | undefined {
    const head = this.show()
    return head && orUndefined(() => this.readers.readAtOnce(statement, head, this.statements?.isIdle ?? true))
  }

  /** Lets readers see all applied commands. Returns `undefined` if that is not possible at once. */
  show(): Head | undefined {
    if (!this.present.isOpen()) return undefined
    if (this.statements !== undefined) return this.statements.state
    const { copy, ledger: { revision } } = this.pages
    // The numbers of the two kinds of files must not meet.
    return copy?.file.flush() === true ? { revision, schema: -1 - copy.file.schema } : undefined
  }

  /** Waits for `show`. Returns the problem if the disk takes no more pages. */
  readonly shown: Effect.Effect<Head | string> = Effect.suspend(() => {
    if (!this.present.isOpen()) return Effect.andThen(Effect.andThen(this.open, this.present.await), this.shown)
    const head = this.show()
    const { copy } = this.pages
    if (head !== undefined) return Effect.succeed(head)
    return copy?.file.isPaused === true
      ? Effect.andThen(copy.unpaused.await, this.shown)
      : Effect.succeed(this.problem ?? "")
  })

  /** A file of pages lacks the results that their commands need. */
  readonly #useStatements: Effect.Effect<StatementReplica> = Effect.gen({ self: this }, function*() {
    if (this.statements !== undefined) return this.statements
    const { StatementReplica } = yield* loadStatements
    const isOfPages = this.isOpen || this.pages.copy !== undefined
    yield* this.pages.drop
    this.watches.stop()
    return this.statements = new StatementReplica(this.#parts, isOfPages)
  })

  readonly #withStatements: Effect.Effect<StatementReplica> = Effect.suspend(() =>
    this.statements === undefined
      ? this.#opening.withPermit(Effect.tap(this.#useStatements, () => Effect.sync(() => this.isOpen = true)))
      : Effect.succeed(this.statements)
  )

  /** See `StateMachine.reopen`. */
  readonly reopen = Effect.fnUntraced(function*(this: Replica, isInLog: (entry: Position) => boolean) {
    const { path } = this.#parts
    if (!existsSync(path)) return 0
    const copy = orUndefined(() => hasWal(path) ? openFound(path, this.pages) : undefined)
    if (copy === undefined || (copy.file.stamp.index === 0 && copy.file.stamp.sum === 0)) {
      yield* copy?.close ?? Effect.void
      return yield* (yield* this.#useStatements).reopen(isInLog)
    }
    this.pages.copy = copy
    this.#isInLog = isInLog(copy.file.stamp)
    return this.#isInLog ? copy.file.stamp.index : 0
  })

  /** Opens the file, if no snapshot has done so. The node then begins with the first command. */
  readonly open: Effect.Effect<void> = Effect.suspend(() => {
    if (this.statements !== undefined) return Effect.map(this.statements.open, () => void (this.isOpen = true))
    if (this.isOpen) return Effect.void
    return this.#opening.withPermit(Effect.sync(() => {
      if (!this.isOpen) this.pages.use(new PageLedger(), this.#isInLog)
      this.isOpen = true
    }))
  })

  /** Keeps the file of statements until the leader's pages have replaced all of its own. */
  readonly #takeOver = Effect.fnUntraced(function*(this: Replica, statements: StatementReplica) {
    const { history } = this.pages
    yield* this.open
    const { revision } = statements.state
    for (
      let [some] = statements.chunksAfter(0n, 1 << 20);
      some.length > 0;
      [some] = statements.chunksAfter(history.last, 1 << 20)
    ) {
      for (const { key, previous, sections } of some) {
        if (previous !== history.last) history.clear(previous)
        history.add(key, chunks.encode(sections))
      }
      yield* Effect.yieldNow
    }
    yield* statements.retire
    const copy = revision === 0 ? undefined : orUndefined(() => this.pages.openCopy())
    const release = yield* copy?.hold ?? Effect.succeed(() => {})
    this.#parts.fork(Effect.ensuring(statements.snapshotEnded, Effect.sync(release)))
    this.watches.stop()
    this.statements = undefined
    const own = {
      isShared: false,
      checksums: new Uint32List(),
      stamp: { index: 0, term: 0, sum: 0 },
      size: copy?.file.size ?? 1
    }
    this.pages.ledger = Object.assign(new PageLedger(), { revision }, revision === 0 ? {} : own)
    this.pages.copy = copy
    if (copy === undefined) this.pages.rebuild()
  })

  apply(commands: ReadonlyArray<Committed>, store?: ApplyToStore): Effect.Effect<ReadonlyArray<Uint8Array>> {
    const { pages, statements } = this
    const applied = !this.hasPages.isOpen()
      ? Effect.flatMap(this.#withStatements, (old) => old.apply(commands, store))
      : statements !== undefined
      ? Effect.andThen(this.#takeOver(statements), () => pages.apply(commands, store))
      : Effect.andThen(this.open, () => pages.apply(commands, store))
    return Effect.map(applied, (results) => {
      this.watches.notify()
      return results
    })
  }

  onLevel(level: number): void {
    if (level >= firstLevel.packedChanges) this.hasPacking.openUnsafe()
    if (level >= firstLevel.pages) this.hasPages.openUnsafe()
  }

  /** Servers of level 3 read only snapshots of statements. */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>> = Effect.suspend(() =>
    this.hasPages.isOpen() && this.statements === undefined
      ? this.pages.snapshot
      : Effect.flatMap(this.#withStatements, ({ snapshot }) => snapshot)
  )

  /** Repeats a checkpoint that a read, a check of pages or a new writer has prevented. */
  readonly #retryCheckpoint: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { pages } = this
    if (this.#parts.isInThread) return
    for (let i = 0; i < retries.max && pages.copy?.isWalLong === true && pages.ledger.staged === undefined; i++) {
      yield* Effect.delay(pages.checkpoint, retries.pauseMs)
    }
  })

  /** No checkpoint runs during a snapshot, and the next one may follow at once. */
  readonly canSnapshot: Effect.Effect<void> = Effect.suspend(() =>
    this.hasPages.isOpen() && this.statements === undefined
      ? Effect.all([this.open, this.pages.checkpointIfDue, this.#retryCheckpoint, this.present.await], {
        discard: true
      })
      : Effect.void
  )

  restore<E>(content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> {
    const ofPages = Effect.fnUntraced({ self: this }, function*(this: Replica, whole: Stream.Stream<Uint8Array, E>) {
      const { statements } = this
      this.present.closeUnsafe()
      this.statements = undefined
      yield* statements?.close ?? Effect.void
      if (this.pages.copy === undefined) yield* this.pages.drop
      const ledger = yield* SnapshotContent.readState(whole, this.pages.history)
      // A start that needs the pages verifies them, while it can still do without this snapshot.
      if (!this.isOpen && !this.pages.fits(ledger, this.#isInLog)) yield* Stream.runDrain(whole)
      this.pages.use(ledger, this.#isInLog)
    })
    const restored = SnapshotContent.byFormat(
      content,
      (format, whole) =>
        SnapshotContent.hasPages(format)
          ? ofPages(whole)
          : Effect.flatMap(this.#useStatements, (old) => old.restore(whole))
    )
    return this.#opening.withPermit(Effect.map(this.watches.without(restored), () => void (this.isOpen = true)))
  }

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.watches.stop()
    return Effect.andThen(this.statements?.close ?? Effect.void, this.pages.close)
  })
}
