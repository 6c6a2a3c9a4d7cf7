/**
 * A server's copy of a database while it replays a stored log of SQL statements, as up to feature
 * level 3. Each server runs them in its own *writer*, a SQLite process. The log and the snapshots
 * are the source of truth; keeping the file only saves the time to rebuild it from them.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import type { ApplyToStore, Committed } from "../../../../services/StateMachine.ts"
import { StorageError } from "../../../../services/Storage.ts"
import { Authorizer } from "../../engine/Authorizer.ts"
import { Connection } from "../../engine/Connection.ts"
import type { Head } from "../../engine/Reader.ts"
import { chunksAfter } from "../../legacy/History.ts"
import { type State, type StoreReply, Writer } from "../../legacy/Writer.ts"
import { chunks } from "../../model/Changes.ts"
import { migrationMsMax } from "../../model/Limits.ts"
import { orUndefined, storeCommandOf } from "../../model/Messages.ts"
import { beginning, PageLedger, type Position } from "../../pages/PageLedger.ts"
import { Uint32List } from "../../pages/Uint32List.ts"
import { addStatements } from "../../process/ConnectionKinds.ts"
import { type FileError, Files } from "../Files.ts"
import type { PageReplica } from "../replica/PageReplica.ts"
import { attemptsPerLine, cannotWrite, type Parts, pauseMs, type ReplicaKind } from "../replica/ReplicaKind.ts"
import { applyPart } from "../replica/StoreParts.ts"
import { type Host, type HostError, inProcess, inThread, untilFailedSync } from "../SqliteProcess.ts"

const toStore = (store: ApplyToStore | undefined, { command, ...at }: Committed): Effect.Effect<StoreReply> =>
  Effect.map(
    applyPart(store, { ...at, command: storeCommandOf(command) ?? new Uint8Array() }),
    (refusal) => ({ isDone: refusal === undefined, reply: refusal ?? new Uint8Array() })
  )

const computedFormat =
  "a statement of the log may compute the format for format() or printf(). That is harmless unless the format can "
  + "contain %j, for which this SQLite gives another text than the older one that has accepted the statement. If it "
  + "can, finish the upgrade, and then correct the rows that such statements have written "
  + "(docs/operations/change.md#databases-below-level-4)"

export class StatementReplica implements ReplicaKind {
  readonly _tag = "Statements"
  readonly #parts: Parts
  readonly writer: Host<"Statements">
  /** The state of the file. After a restart, it is ahead of `position`. */
  state: State = { revision: 0, schema: 0, bytes: 0 }
  /** The last command that the node has applied. */
  position = beginning
  /** True while commands are applied, or a snapshot is restored. */
  #isApplying = false
  readonly #files: Files
  /** The connection that reads the history of changes for watches. It is opened on first use. */
  #connection: Connection | undefined
  /** Holds the files that a snapshot is reading. */
  #copying: Scope.Closeable | undefined
  readonly #notCopying = Latch.makeUnsafe(true)
  /**
   * The log positions of the last two snapshots. A restart may have to begin at the earlier one.
   */
  #snapshots: readonly [number, number] = [0, 0]

  /** `isOfPages` means that the present file was made from pages, so it must be deleted. */
  constructor(parts: Parts, isOfPages: boolean) {
    const { isInThread, path } = this.#parts = parts
    addStatements(Writer)
    this.#isOfPages = isOfPages
    this.#files = new Files(path, isInThread, (operation) => this.#persist(operation))
    this.writer = untilFailedSync(
      (isInThread ? inThread : inProcess)(() => ({
        role: "Statements",
        options: { path, isFrozen: this.#copying !== undefined }
      })),
      (error) => this.#halt(error)
    )
  }

  /**
   * The figures that a `PageLedger` would provide. `isShared` is false, because the servers' files
   * have the same rows but different pages.
   */
  get ledger(): ReplicaKind["ledger"] {
    return { revision: this.state.revision, usedBytes: this.state.bytes, isShared: false }
  }

  get problem(): string | undefined {
    const [first] = this.#problems.values()
    return first
  }

  show(): Head | undefined {
    return this.#parts.present.isOpen() ? this.state : undefined
  }

  readonly history: ReplicaKind["history"] = {
    chunksAfter: (key, bytesMin) =>
      chunksAfter(this.#connection ??= new Connection(this.#files.path, new Authorizer(false)), key, bytesMin)
  }

  #halt(cause: HostError | FileError): void {
    const { path } = this.#files
    const advice = "isDamaged" in cause && cause.isDamaged
      ? ". Delete the file and start the server again, which rebuilds it"
      : ""
    const error = new StorageError({ reason: "Corrupt", path, message: `${path}: ${cause.message}${advice}` })
    Deferred.doneUnsafe(this.#parts.halted, Effect.die(error))
  }

  /** The errors of the operations that are waiting for their next attempt. */
  readonly #problems = new Map<object, string>()

  /** Tries again until it succeeds, because no server may skip a command. */
  #persist<A>(operation: Effect.Effect<A, HostError | FileError>, attempt = 0): Effect.Effect<A> {
    return Effect.catch(operation, (error) => {
      // Give up once the replica is closed. Another attempt would start a process that nothing
      // stops.
      if (this.#isClosed) return Effect.interrupt
      const { path } = this.#files
      if (error.isFatal) {
        this.#halt(error)
        return Deferred.await(this.#parts.halted)
      }
      const line = Effect.annotateLogs(Effect.logError(cannotWrite), { path, problem: error.message })
      this.#problems.set(operation, error.message)
      return (attempt % attemptsPerLine === 0 ? line : Effect.void).pipe(
        Effect.andThen(Effect.sleep(pauseMs)),
        Effect.andThen(() => this.#persist(operation, attempt + 1)),
        attempt === 0 ? Effect.ensuring(Effect.sync(() => this.#problems.delete(operation))) : (again) => again
      )
    })
  }

  #copyHistoryTo({ history }: PageReplica): Effect.Effect<void> {
    const after = (key: bigint) => this.history.chunksAfter(key, 1 << 20)[0]
    return Effect.gen(function*() {
      for (let some = after(0n); some.length > 0; some = after(history.last)) {
        for (const { key, previous, sections } of some) {
          if (previous !== history.last) history.clear(previous)
          history.add(key, chunks.encode(sections))
        }
        yield* Effect.yieldNow
      }
    })
  }

  /**
   * Hands the file over to `pages`, the replica for a log of pages. That replica uses the file
   * until the leader has sent its own pages to replace it. Reads and a running snapshot continue.
   * `onSwitch` runs at the moment of the handover.
   */
  convertTo(pages: PageReplica, onSwitch: () => void): Effect.Effect<void> {
    return Effect.gen({ self: this }, function*() {
      yield* this.open
      const { revision } = this.state
      yield* this.#copyHistoryTo(pages)
      this.#isClosed = true
      yield* this.#stopOwn
      const copy = revision === 0 ? undefined : orUndefined(() => pages.openCopy())
      const release = yield* copy?.hold ?? Effect.succeed(() => {})
      this.#parts.fork(Effect.ensuring(this.#notCopying.await, Effect.sync(release)))
      pages.isOpen = true
      onSwitch()
      const own = {
        isShared: false,
        checksums: new Uint32List(),
        stamp: { index: 0, term: 0, sum: 0 },
        size: copy?.file.size ?? 1
      }
      pages.ledger = Object.assign(new PageLedger(), { revision }, revision === 0 ? {} : own)
      pages.copy = copy
      if (copy === undefined) pages.rebuild()
    })
  }

  readonly #stopOwn: Effect.Effect<void> = Effect.suspend(() => {
    this.#connection?.database.close()
    this.#connection = undefined
    return this.writer.stop
  })

  readonly stop: Effect.Effect<void> = Effect.suspend(() => Effect.andThen(this.#parts.stopReaders, this.#stopOwn))

  #isClosed = false
  #isOfPages: boolean

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.#isClosed = true
    const copying = this.#copying
    this.#copying = undefined
    this.#parts.present.closeUnsafe()
    return Effect.andThen(this.stop, copying === undefined ? Effect.void : Scope.close(copying, Exit.void))
  })

  #readState(): Effect.Effect<void> {
    return Effect.map(this.#persist(this.writer.call("state", [])), (state) => void (this.state = state))
  }

  /** Runs `question`, a call to the writer. Returns `ifDamaged` if the file is damaged. */
  #inspect<A>(question: Effect.Effect<A, HostError>, ifDamaged: A): Effect.Effect<A> {
    return this.#persist(
      Effect.catchIf(question, ({ isDamaged }) => isDamaged === true, () => Effect.succeed(ifDamaged))
    )
  }

  /** The index of the last command that the file had at startup, if the log lacks that command. */
  #unconfirmed: number | undefined

  /** See `StateMachine.reopen`. */
  reopen(isInLog: (entry: Position) => boolean): Effect.Effect<number> {
    if (!this.#files.exists()) return Effect.succeed(0)
    return Effect.map(this.#inspect(this.writer.call("last", []), beginning), (last) => {
      if (isInLog(last)) return last.index
      this.#unconfirmed = last.index
      return 0
    })
  }

  /**
   * Prepares to restore a snapshot at `position`. Keeps the file and returns false if the file has
   * applied the command at `position`, and has stored the results of all commands that it applied
   * later. Otherwise removes the file, and returns true.
   */
  #makeRoom(position: Position): Effect.Effect<boolean> {
    return Effect.gen({ self: this }, function*() {
      // Also remove a file whose last command is in neither the snapshot nor the log. Its rows
      // don't come from this cluster.
      const isKept = !this.#isOfPages && (this.#unconfirmed ?? position.index) === position.index
        && (yield* this.#inspect(this.writer.call("continues", [position]), false))
      if (!isKept) yield* Effect.andThen(this.stop, this.#files.remove())
      this.#unconfirmed = undefined
      this.#isOfPages = false
      return !isKept
    })
  }

  isOpen = false
  /**
   * Lets one fiber at a time open or restore the file. A subscription and the apply loop may both
   * try to open it.
   */
  readonly #replacing = Semaphore.makeUnsafe(1)

  readonly open: Effect.Effect<void> = Effect.suspend(() =>
    this.isOpen ?
      Effect.void :
      this.#replacing.withPermit(
        Effect.suspend(() =>
          this.isOpen ? Effect.void : this.#alone(Effect.andThen(this.#makeRoom(beginning), this.#readState()))
        )
      )
  )

  #alone<E>(replace: Effect.Effect<void, E>): Effect.Effect<void, E> {
    this.#parts.present.closeUnsafe()
    this.#isApplying = true
    return Effect.map(replace, () => {
      this.isOpen = true
      this.#parts.present.openUnsafe()
      this.#isApplying = false
    })
  }

  readonly apply = Effect.fnUntraced(
    function*(this: StatementReplica, commands: ReadonlyArray<Committed>, store?: ApplyToStore) {
      if (!this.isOpen) yield* this.open
      // Remember the key-value store's replies. The store must apply its part of each command only
      // once, even if a retry makes the writer ask for it again.
      const stored = new Map<number, StoreReply>()
      let byIndex: ReadonlyMap<number, Committed> | undefined
      const attempt = Effect.gen({ self: this }, function*() {
        let progress = yield* this.writer.call("apply", [commands, this.position.index, this.#snapshots[0]])
        while (progress._tag === "Store") {
          byIndex ??= new Map(commands.map((one) => [one.index, one]))
          const reply = stored.get(progress.index) ??
            (yield* toStore(store, byIndex.get(progress.index) as Committed))
          stored.set(progress.index, reply)
          progress = yield* this.writer.call("resume", [reply])
        }
        return progress
      })
      this.#isApplying = true
      const { replies, state } = yield* this.#persist(attempt)
      if (state.doubtfulIndex !== this.state.doubtfulIndex && state.doubtfulIndex !== undefined) {
        const place = { path: this.#files.path, index: state.doubtfulIndex }
        yield* Effect.annotateLogs(Effect.logWarning(computedFormat), place)
      }
      const { index, term } = commands.at(-1) ?? this.position
      this.position = { index, term }
      this.state = state
      this.#isApplying = false
      return replies
    }
  )

  /**
   * The time for which a leader may be stuck applying commands (`StateMachine.patienceMs`). It
   * allows for a long migration, because another leader would need just as long.
   */
  get patienceMs(): number {
    return this.#isApplying && this.#problems.size === 0 ? 2 * migrationMsMax : 0
  }

  #endCopy(scope: Scope.Closeable | undefined): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (scope === undefined || scope !== this.#copying) return Effect.void
      this.#copying = undefined
      this.#notCopying.openUnsafe()
      return Effect.andThen(Scope.close(scope, Exit.void), this.#thaw)
    })
  }

  /**
   * Lets the writer change the main file again after a snapshot. It does nothing during a restore,
   * because a call to the writer would create the file that the restore has removed.
   */
  readonly #thaw: Effect.Effect<void> = Effect.suspend(() =>
    this.#parts.present.isOpen() && this.#copying === undefined && !this.#isClosed
      ? Effect.ignore(this.writer.call("thaw", []))
      : Effect.void
  )

  readonly endSnapshot: Effect.Effect<void> = Effect.suspend(() => this.#endCopy(this.#copying))

  /** See `StateMachine.snapshot`. It copies no pages before its stream runs. */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>> = Effect.gen({ self: this }, function*() {
    yield* this.open
    yield* this.endSnapshot
    const scope = this.#copying = Scope.makeUnsafe()
    this.#notCopying.closeUnsafe()
    const sizes = yield* this.#persist(this.writer.call("freeze", [this.state.revision]))
    this.#snapshots = [this.#snapshots[1], this.position.index]
    const content = yield* Scope.provide(this.#files.copy(this.position, sizes), scope)
    return Stream.ensuring(content, this.#endCopy(scope))
  })

  /** Keeps the present file if it has the state of the snapshot, or a later one. */
  restore<E>(content: Stream.Stream<Uint8Array, E>): Effect.Effect<void, E> {
    const restoring = Effect.suspend(() =>
      this.#alone(
        Effect.flatMap(this.#files.restore(content, (position) => this.#makeRoom(position)), ({ index, term }) => {
          this.position = { index, term }
          this.#snapshots = [0, index]
          return this.#readState()
        })
      )
    )
    return Effect.andThen(this.#replacing.withPermit(restoring), this.#thaw)
  }
}
