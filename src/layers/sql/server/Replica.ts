/**
 * One server's copy of a database. The log and the snapshots are the truth: the file only saves
 * the time to rebuild it from them.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { statSync } from "node:fs"
import * as Reply from "../../../services/machine/Reply.ts"
import type { ApplyToStore, Committed } from "../../../services/StateMachine.ts"
import { StorageError } from "../../../services/Storage.ts"
import { unwrap } from "../../kv/rights/Scope.ts"
import { codecs, decoded } from "../../kv/v2/Messages.ts"
import type { Additions } from "../engine/Additions.ts"
import type { Position } from "../engine/Journal.ts"
import type { State, StoreReply } from "../engine/Writer.ts"
import { migrationMsMax } from "../model/Limits.ts"
import { decodeCommand, orUndefined, storeCommandOf, type Work } from "../model/Messages.ts"
import { Checkpoints } from "./Checkpoints.ts"
import { type FileError, Files } from "./Files.ts"
import { type Host, type HostError, inProcess, inThread, type Timed, untilFailedSync } from "./Host.ts"
import { Readers } from "./Readers.ts"
import { Scheduler } from "./Scheduler.ts"
import { Watches } from "./Watches.ts"

const beginning: Position = { index: 0, term: 0 }

/** The pause after an error of the disk, and the attempts between two lines of the log. */
const [pauseMs, attemptsPerLine] = [1000, 60]

/** Sends the store its part of a command. It counts as done only if its conditions hold. */
const applyPart = (store: ApplyToStore | undefined, { command, ...at }: Committed): Effect.Effect<StoreReply> => {
  const part = storeCommandOf(command)
  if (store === undefined || part === undefined || decoded(codecs.command, unwrap(part).bytes)?._tag !== "Write") {
    return Effect.succeed({ isDone: false, reply: Reply.unreadable })
  }
  return Effect.map(store({ ...at, command: part }), (reply) => {
    const result = reply[0] === Reply.understood ? decoded(codecs.result, reply.subarray(1)) : undefined
    const isDone = result?._tag === "Done" && (result.result._tag !== "Ran" || result.result.succeeded)
    return { isDone, reply: isDone ? new Uint8Array() : reply }
  })
}

/** Each turn of a stalled node asks about the same commands, which may be large. */
const migrations = new WeakMap<Committed, boolean>()

const isMigration = (committed: Committed): boolean => {
  const is = migrations.get(committed) ?? decodeCommand(committed.command)?.work.isMigration === true
  migrations.set(committed, is)
  return is
}

export class Replica {
  readonly additions: Additions | undefined
  readonly readers: Readers
  readonly watches: Watches
  readonly hasher: Host<"Hasher">
  readonly writer: Host<"Writer">
  /** The state of the file. After a restart, it is ahead of `position`. */
  state: State = { revision: 0, schema: 0, bytes: 0 }
  /** The last command that the node has applied. */
  position = beginning
  /** Closed while commands are applied, because a rehearsal must not run between their calls. */
  readonly #idle = Latch.makeUnsafe(true)
  /** Closed while a snapshot replaces the files. */
  readonly present = Latch.makeUnsafe(true)
  readonly #files: Files
  readonly #rehearsals: Scheduler<Host<"Writer">>
  /** Holds the files that a snapshot is reading. */
  #copying: Scope.Closeable | undefined
  /** The positions of the last two snapshots. A restart may need the earlier one. */
  #snapshots: readonly [number, number] = [0, 0]

  constructor(path: string, isInThread: boolean, additions?: Additions) {
    this.additions = additions
    const makeHost = isInThread ? inThread : inProcess
    this.#files = new Files(path, isInThread, (operation) => this.#persist(operation))
    // The log must grow while a snapshot copies the main file.
    const logBytes = (): number =>
      this.#copying === undefined ? orUndefined(() => statSync(`${path}-wal`).size) ?? 0 : 0
    this.readers = new Readers(path, makeHost, this.present, new Checkpoints(logBytes, this.#checkpoint), additions)
    this.watches = new Watches(path, this.present)
    this.hasher = makeHost(() => ({ role: "Hasher", options: { path } }))
    this.writer = untilFailedSync(
      makeHost(() => ({ role: "Writer", options: { path, isFrozen: this.#copying !== undefined } })),
      (error) => this.#halt(error)
    )
    this.#rehearsals = new Scheduler(this.writer, [this.writer])
  }

  readonly #halted = Deferred.makeUnsafe<never>()
  /** See `StateMachine.halted`. */
  readonly halted: Effect.Effect<never> = Deferred.await(this.#halted)

  #halt({ message }: HostError | FileError): void {
    const { path } = this.#files
    const error = new StorageError({ reason: "Corrupt", path, message: `${path}: ${message}` })
    Deferred.doneUnsafe(this.#halted, Effect.die(error))
  }

  /** The errors of the operations that are waiting for their next attempt. */
  readonly problems = new Map<object, string>()

  /** Tries again until it succeeds, because no server may skip a command. */
  #persist<A>(operation: Effect.Effect<A, HostError | FileError>, attempt = 0): Effect.Effect<A> {
    return Effect.catch(operation, (error) => {
      // Another attempt would start a process that nothing stops.
      if (this.#isClosed) return Effect.interrupt
      const { path } = this.#files
      if (error.isFatal) {
        this.#halt(error)
        return this.halted
      }
      const text =
        "cannot write a database, and tries again until it can: check the free space, the disk, and the rights to the file"
      const line = Effect.annotateLogs(Effect.logError(text), { path, problem: error.message })
      this.problems.set(operation, error.message)
      return (attempt % attemptsPerLine === 0 ? line : Effect.void).pipe(
        Effect.andThen(Effect.sleep(pauseMs)),
        Effect.andThen(() => this.#persist(operation, attempt + 1)),
        attempt === 0 ? Effect.ensuring(Effect.sync(() => this.problems.delete(operation))) : (again) => again
      )
    })
  }

  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.watches.stop()
    return Effect.all([this.hasher.stop, this.readers.stop, this.writer.stop], { discard: true })
  })

  #isClosed = false

  readonly close: Effect.Effect<void> = Effect.suspend(() => {
    this.#isClosed = true
    const copying = this.#copying
    this.#copying = undefined
    this.present.closeUnsafe()
    this.#idle.closeUnsafe()
    return Effect.andThen(this.stop, copying === undefined ? Effect.void : Scope.close(copying, Exit.void))
  })

  #readState(): Effect.Effect<void> {
    return Effect.map(this.#persist(this.writer.call("state", [])), (state) => void (this.state = state))
  }

  /** Asks the writer about a file that may be damaged. */
  #inspect<A>(question: Effect.Effect<A, HostError>, ifDamaged: A): Effect.Effect<A> {
    return this.#persist(
      Effect.catchIf(question, ({ isDamaged }) => isDamaged === true, () => Effect.succeed(ifDamaged))
    )
  }

  /** The last command of the file at the start, if the log doesn't have it. */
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

  /** Removes the file, unless it continues `position`. Returns true if it has done so. */
  #makeRoom(position: Position): Effect.Effect<boolean> {
    return Effect.gen({ self: this }, function*() {
      // Rows that neither the snapshot nor the log has are not those of this cluster.
      const isKept = (this.#unconfirmed ?? position.index) === position.index
        && (yield* this.#inspect(this.writer.call("continues", [position]), false))
      if (!isKept) yield* Effect.andThen(this.stop, this.#files.remove())
      this.#unconfirmed = undefined
      return !isKept
    })
  }

  #isOpen = false
  /** A subscription may open the file at the same time as the apply loop. */
  readonly #replacing = Semaphore.makeUnsafe(1)

  /** Opens the file, if no snapshot has done so. The node then begins with the first command. */
  readonly open: Effect.Effect<void> = Effect.suspend(() =>
    this.#isOpen ?
      Effect.void :
      this.#replacing.withPermit(Effect.suspend(() =>
        this.#isOpen ? Effect.void : this.#alone(Effect.andThen(this.#makeRoom(beginning), this.#readState()))
      ))
  )

  get isOpen(): boolean {
    return this.#isOpen
  }

  #alone<E>(replace: Effect.Effect<void, E>): Effect.Effect<void, E> {
    this.present.closeUnsafe()
    this.#idle.closeUnsafe()
    return Effect.map(replace, () => {
      this.#isOpen = true
      this.present.openUnsafe()
      this.#idle.openUnsafe()
    })
  }

  readonly apply = Effect.fnUntraced(
    function*(this: Replica, commands: ReadonlyArray<Committed>, store?: ApplyToStore) {
      if (!this.#isOpen) yield* this.open
      // The store must get each part once, however often the writer asks.
      const stored = new Map<number, StoreReply>()
      let byIndex: ReadonlyMap<number, Committed> | undefined
      const attempt = Effect.gen({ self: this }, function*() {
        let progress = yield* this.writer.call("apply", [commands, this.position.index, this.#snapshots[0]])
        while (progress._tag === "Store") {
          byIndex ??= new Map(commands.map((one) => [one.index, one]))
          const reply = stored.get(progress.index) ??
            (yield* applyPart(store, byIndex.get(progress.index) as Committed))
          stored.set(progress.index, reply)
          progress = yield* this.writer.call("resume", [reply])
        }
        return progress
      })
      this.#idle.closeUnsafe()
      this.#applying = commands
      const { replies, state } = yield* this.#persist(attempt)
      this.#applying = []
      const { index, term } = commands.at(-1) ?? this.position
      this.position = { index, term }
      this.state = state
      this.#idle.openUnsafe()
      this.watches.notify()
      return replies
    }
  )

  #rehearse(work: Work, timed: Timed, bytesMax?: number): Effect.Effect<Uint8Array, HostError> {
    if (this.#idle.isOpen()) return this.writer.call("rehearse", [work, bytesMax], timed)
    return Effect.andThen(Effect.interruptible(this.#idle.await), () => this.#rehearse(work, timed, bytesMax))
  }

  rehearse(work: Work, limitMs: number, bytesMax?: number): Effect.Effect<Uint8Array, HostError> {
    const running = this.#rehearsals.run(work.statements, limitMs, (_, timed) => this.#rehearse(work, timed, bytesMax))
    return work.isMigration === true ? this.#migrating(running) : running
  }

  /** True unless commands or a snapshot are changing the file. */
  get isIdle(): boolean {
    return this.#idle.isOpen()
  }

  #applying: ReadonlyArray<Committed> = []
  /** The rehearsals of migrations that are running, and the end of the last one. */
  readonly #migrations = { running: 0, endedMs: -Infinity }

  #migrating<A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> {
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#migrations.running++),
      () => effect,
      () =>
        Effect.sync(() => {
          this.#migrations.running--
          this.#migrations.endedMs = performance.now()
        })
    )
  }

  /**
   * See `StateMachine.patienceMs`. A rehearsal can come before the commands. Another leader would
   * need the same time, and would begin the rehearsal of a migration again.
   */
  patienceMs(statementMsMax: number): number {
    if (this.#idle.isOpen() || this.problems.size > 0) return 0
    const { endedMs, running } = this.#migrations
    // The commands that have waited for a migration need some time after it.
    const isMigrating = running > 0 || performance.now() - endedMs < statementMsMax
      || this.#applying.some(isMigration)
    return 2 * Math.max(statementMsMax, isMigrating ? migrationMsMax : 0)
  }

  #endCopy(scope: Scope.Closeable | undefined): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (scope === undefined || scope !== this.#copying) return Effect.void
      this.#copying = undefined
      return Effect.andThen(Scope.close(scope, Exit.void), this.#thaw)
    })
  }

  readonly #checkpoint: Effect.Effect<void> = Effect.suspend(() => {
    if (!this.#idle.isOpen()) return Effect.andThen(this.#idle.await, this.#checkpoint)
    return this.#copying === undefined ? Effect.ignore(this.writer.call("checkpoint", [])) : Effect.void
  })

  /** A call during a restore would create the file that the restore has removed. */
  readonly #thaw: Effect.Effect<void> = Effect.suspend(() =>
    this.present.isOpen() && this.#copying === undefined ? Effect.ignore(this.writer.call("thaw", [])) : Effect.void
  )

  /** Ends a snapshot whose stream never runs, so that the write-ahead log stops growing. */
  readonly endSnapshot: Effect.Effect<void> = Effect.suspend(() => this.#endCopy(this.#copying))

  /** See `StateMachine.snapshot`. It copies no pages before its stream runs. */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>> = Effect.gen({ self: this }, function*() {
    yield* this.open
    yield* this.endSnapshot
    const scope = this.#copying = Scope.makeUnsafe()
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
