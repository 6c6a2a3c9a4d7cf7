/**
 * One server's copy of a database. Up to feature level 3, the log contains SQL statements, which a
 * `StatementReplica` applies. From then on it contains changed pages, which a `PageReplica`
 * applies. This module switches between the two, and holds the readers that both share.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Semaphore from "effect/Semaphore"
import type * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { closeSync, existsSync, openSync, readSync, statSync } from "node:fs"
import type { NodeAccess } from "../../../services/machine/interface/EarlyWork.ts"
import type { ApplyToStore, Committed } from "../../../services/StateMachine.ts"
import { firstLevel } from "../../../support/Features.ts"
import { loadSchema } from "../engine/MissingFunctions.ts"
import { type Head, seedingOf } from "../engine/Reader.ts"
import type { Additions } from "../engine/UserFunctions.ts"
import { orUndefined, type Outcome, type Statement } from "../model/Messages.ts"
import { DatabaseSync } from "../model/Sqlite.ts"
import type { Position } from "../pages/PageLedger.ts"
import type { StatementReplica } from "./legacy/StatementReplica.ts"
import { Checkpoints } from "./replica/Checkpoints.ts"
import { PageReplica } from "./replica/PageReplica.ts"
import { Readers } from "./replica/Readers.ts"
import { ReadSnapshots } from "./replica/ReadSnapshots.ts"
import type { ReplicaFile } from "./replica/ReplicaFile.ts"
import type { Parts, ReplicaKind } from "./replica/ReplicaKind.ts"
import * as SnapshotContent from "./replica/SnapshotContent.ts"
import { Watches } from "./replica/Watches.ts"
import { inProcess, inThread } from "./SqliteProcess.ts"

/**
 * Returns true for a SQLite file in WAL mode. It reads only the header, because opening a file in
 * another mode with SQLite could change that file.
 */
const hasWal = (path: string): boolean => {
  const file = openSync(path, "r")
  const head = Buffer.alloc(19)
  try {
    return readSync(file, head) === head.length && head[18] === 2
  } finally {
    closeSync(file)
  }
}

/**
 * Opens a database file that exists when the server starts. SQLite loads its schema first, and
 * throws if it sees damage, because a `PageFile` alone would not notice that.
 */
const openFound = (path: string, pages: PageReplica): ReplicaFile => {
  const strict = new DatabaseSync(path, { readOnly: true })
  try {
    loadSchema(strict)
    return pages.openCopy()
  } finally {
    strict.close()
  }
}

/**
 * Loads the code for logs of statements. A simulation runs this before it starts, because it can't
 * wait for the import's promise later.
 */
export const loadLegacy = Effect.runSync(Effect.cached(Effect.uninterruptible(Effect.promise(async () => ({
  ...await import("./legacy/StatementReplica.ts"),
  ...await import("./legacy/PageConversion.ts")
})))))

/**
 * The interval between checkpoints while the WAL is long. One may not be enough, because a
 * checkpoint can't empty the WAL during a read.
 */
const shortenMs = 2000

/**
 * The retries of a checkpoint before a snapshot. They are few, because the read that blocks the
 * checkpoint may be an export, which takes too long to wait for.
 */
const retries = { max: 10, pauseMs: 50 } as const

export class Replica {
  readonly #parts: Parts
  readonly additions: Additions | undefined
  readonly pages: PageReplica
  /**
   * The replica that owns the file: a `StatementReplica` while the file comes from a log of
   * statements, and otherwise `pages`.
   */
  current: PageReplica | StatementReplica
  readonly readers: Readers
  readonly snapshots: ReadSnapshots
  readonly watches: Watches
  /** Open while the file can be read. */
  readonly present = Latch.makeUnsafe(false)
  /** Opens when the cluster reaches the feature level at which the log has pages. */
  readonly hasPages = Latch.makeUnsafe(false)
  readonly node = Deferred.makeUnsafe<NodeAccess>()
  /** See `StateMachine.halted`. */
  readonly halted = Deferred.makeUnsafe<never>()
  /** Lets one fiber at a time open the file. A subscription and the apply loop may both try. */
  readonly #opening = Semaphore.makeUnsafe(1)

  constructor(given: Pick<Parts, "path" | "isInThread" | "fork">, additions?: Additions, nowMs?: () => number) {
    this.additions = additions
    const { isInThread, path } = given
    const { halted, node, present } = this
    const stopReaders = Effect.suspend(() => {
      if (this.current._tag === "Statements") this.watches.stop()
      return Effect.all([this.snapshots.stop, this.readers.stop], { concurrency: 2, discard: true })
    })
    this.#parts = { ...given, halted, node, present, stopReaders }
    this.pages = new PageReplica(this.#parts)
    this.current = this.pages
    // Reports 0 while no checkpoint can run, as when a snapshot copies the main file. Otherwise
    // reads would pause for a checkpoint in vain. A `StatementReplica` runs its own checkpoints.
    const canCheckpoint = (): boolean => this.current === this.pages && this.pages.canCheckpoint
    const walBytes = (): number => canCheckpoint() ? orUndefined(() => statSync(`${path}-wal`).size) ?? 0 : 0
    const { checkpoint } = this.pages
    const options = { path, additions, seeding: nowMs && seedingOf(nowMs) }
    const makeHost = isInThread ? inThread : inProcess
    const hasFile = (): boolean => present.isOpen()
    this.readers = new Readers(options, makeHost, present, new Checkpoints(walBytes, checkpoint))
    this.snapshots = new ReadSnapshots({ options, makeHost, fork: given.fork, hasFile, walBytes, checkpoint })
    this.watches = new Watches(() => this.current.history)
    if (!isInThread) given.fork(Effect.forever(Effect.delay(this.shortenWal, shortenMs)))
  }

  /**
   * Empties the WAL if it is long. A long WAL is costly, because a starting server reads all of it,
   * and the leader copies it each time it opens its connection for writes.
   */
  readonly shortenWal: Effect.Effect<void> = Effect.suspend(() =>
    this.pages.copy?.isWalLong === true ? this.pages.checkpoint : Effect.void
  )

  get revision(): number {
    return this.current.ledger.revision
  }

  get bytes(): number {
    return this.current.ledger.usedBytes
  }

  get problem(): string | undefined {
    return this.current.problem
  }

  /**
   * Runs a read in this thread if the statement is known to be quick. Returns `undefined`
   * otherwise, and after an error of the file. The read then goes to a reader process, which
   * reports the error.
   */
  readAtOnce(statement: Statement): Outcome | undefined {
    const head = this.current.show()
    return head && orUndefined(() => this.readers.readAtOnce(statement, head, this.current === this.pages))
  }

  /**
   * Waits until readers can see all applied commands (`ReplicaKind.show`), and returns the file's
   * state. Returns the error's message if the pages can't be written to the disk.
   */
  readonly shown: Effect.Effect<Head | string> = Effect.suspend(() => {
    if (!this.present.isOpen()) return Effect.andThen(Effect.andThen(this.open, this.present.await), this.shown)
    const head = this.current.show()
    const { copy } = this.pages
    if (head !== undefined) return Effect.succeed(head)
    return copy?.file.isPaused === true
      ? Effect.andThen(copy.unpaused.await, this.shown)
      : Effect.succeed(this.problem ?? "")
  })

  /**
   * Switches to a `StatementReplica`, for a log of statements. That replica can't use a file that
   * was made from pages, because such a file lacks the results of the commands
   * (`legacy/Journal.ts`).
   */
  readonly #useStatements: Effect.Effect<StatementReplica> = Effect.gen({ self: this }, function*() {
    const { current } = this
    if (current._tag === "Statements") return current
    const { StatementReplica } = yield* loadLegacy
    const isOfPages = current.isOpen || current.copy !== undefined
    yield* current.drop
    this.watches.stop()
    return this.current = new StatementReplica(this.#parts, isOfPages)
  })

  /** Switches to the `PageReplica`, before a snapshot that contains pages is restored. */
  readonly #usePages: Effect.Effect<PageReplica> = Effect.suspend(() => {
    const { current, pages } = this
    this.present.closeUnsafe()
    pages.isOpen = current.isOpen
    this.current = pages
    return Effect.as(current === pages ? Effect.void : current.close, pages)
  })

  /**
   * Returns the replica for the feature level that the log has reached. Up to level 3, it switches
   * to a `StatementReplica`, because such a log has statements.
   */
  readonly #allowed: Effect.Effect<ReplicaKind> = Effect.suspend((): Effect.Effect<ReplicaKind> =>
    this.hasPages.isOpen() || this.current._tag === "Statements"
      ? Effect.succeed(this.current)
      : this.#opening.withPermit(this.#useStatements)
  )

  readonly #onConverted = (): void => {
    this.watches.stop()
    this.current = this.pages
  }

  /** See `StateMachine.reopen`. */
  readonly reopen = Effect.fnUntraced(function*(this: Replica, isInLog: (entry: Position) => boolean) {
    const { path } = this.#parts
    if (!existsSync(path)) return 0
    const copy = orUndefined(() => hasWal(path) ? openFound(path, this.pages) : undefined)
    if (copy === undefined || (copy.file.stamp.index === 0 && copy.file.stamp.sum === 0)) {
      yield* copy?.close ?? Effect.void
      return yield* (yield* this.#useStatements).reopen(isInLog)
    }
    return this.pages.reopen(copy, isInLog)
  })

  /** See `ReplicaKind.open`. */
  readonly open: Effect.Effect<void> = Effect.suspend(() =>
    this.current.isOpen ? Effect.void : this.#opening.withPermit(Effect.suspend(() => this.current.open))
  )

  /**
   * Applies commands. If the cluster has reached the feature level of pages while a
   * `StatementReplica` still has the file, it first hands the file to the `PageReplica`.
   */
  apply(commands: ReadonlyArray<Committed>, store?: ApplyToStore): Effect.Effect<ReadonlyArray<Uint8Array>> {
    const { current, pages } = this
    const ready: Effect.Effect<unknown> = !this.hasPages.isOpen()
      ? this.#allowed
      : current._tag === "Statements"
      ? current.convertTo(pages, this.#onConverted)
      : this.open
    const applied = Effect.flatMap(ready, () => {
      const replica: ReplicaKind = this.current
      return replica.apply(commands, store)
    })
    return Effect.map(applied, (results) => {
      this.watches.notify()
      return results
    })
  }

  onLevel(level: number): void {
    if (level >= firstLevel.compressedHistory) this.pages.history.mayCompress = true
    if (level >= firstLevel.pages) this.hasPages.openUnsafe()
  }

  readonly snapshot: ReplicaKind["snapshot"] = Effect.flatMap(this.#allowed, ({ snapshot }) => snapshot)

  /**
   * Retries a checkpoint while the WAL is long. A checkpoint can be blocked by a read, by a check
   * of the pages, or by the leader opening its connection for writes.
   */
  readonly #retryCheckpoint: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { pages } = this
    if (this.#parts.isInThread) return
    for (let i = 0; i < retries.max && pages.copy?.isWalLong === true && pages.ledger.staged === undefined; i++) {
      yield* Effect.delay(pages.checkpoint, retries.pauseMs)
    }
  })

  /**
   * Prepares the file for a snapshot. It runs due checkpoints first, because none runs during a
   * snapshot, and the next snapshot may follow at once.
   */
  readonly canSnapshot: Effect.Effect<void> = Effect.suspend(() =>
    this.hasPages.isOpen() && this.current === this.pages
      ? Effect.all([this.open, this.pages.checkpointIfDue, this.#retryCheckpoint, this.present.await], {
        discard: true
      })
      : Effect.void
  )

  restore<E>(content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> {
    const restored = SnapshotContent.byFormat(content, (format, whole) => {
      const chosen: Effect.Effect<ReplicaKind> = SnapshotContent.hasPages(format) ? this.#usePages : this.#useStatements
      return Effect.flatMap(chosen, (replica) => replica.restore(whole))
    })
    return this.#opening.withPermit(this.watches.without(restored))
  }

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.watches.stop()
    return Effect.andThen(this.current === this.pages ? Effect.void : this.current.close, this.pages.close)
  })
}
