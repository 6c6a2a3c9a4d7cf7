/**
 * Manages the *writer*, the SQLite process in which the leader runs writes ahead of the Raft log.
 * The writer opens the server's main file under a second name, so it has a WAL of its own.
 */
import * as Effect from "effect/Effect"
import { readFileSync } from "node:fs"
import { type FileHandle, open } from "node:fs/promises"
import type { Additions } from "../../engine/UserFunctions.ts"
import { answers, type Options, type Task, tasks } from "../../engine/Writer.ts"
import { briefCallMsMax, migrationMsMax } from "../../model/Limits.ts"
import { orUndefined } from "../../model/Messages.ts"
import type { Stamp } from "../../pages/PageLedger.ts"
import type { Files } from "../Files.ts"
import { checkMs } from "../replica/PageChecks.ts"
import type { ReplicaFile } from "../replica/ReplicaFile.ts"
import type { Host, HostError, MakeHost } from "../SqliteProcess.ts"
import type { WriterState } from "./LeaderPhase.ts"

const ends = ["", "-wal"]

/** Syncs of the writer's WAL begin once a call of the writer has run for this long. */
const longMs = 100
/** The pause between further syncs. */
const syncPauseMs = 10

type Opening = Omit<Options, "path"> & { readonly stamp: Stamp }

export class WriterFiles {
  readonly #files: Files
  readonly #host: Host<"Writers">
  /** The name under which the writer opens the file. */
  readonly #name: string
  readonly #now: () => number
  /** The time at which the writer last verified its WAL. */
  #checkedAtMs = 0
  /**
   * The time limit for opening the writer. It grows after a timeout, because a schema can take as
   * long to load as its migration took.
   */
  #openingMs = briefCallMsMax
  /** The writer's WAL, opened so that `#syncSteadily` can sync it. Absent in simulations. */
  #wal: FileHandle | undefined
  #state: WriterState = "Closed"

  constructor(files: Files, makeHost: MakeHost, additions: Additions | undefined, now: () => number) {
    this.#now = now
    this.#files = files
    this.#name = `${files.path}-writer`
    this.#host = makeHost(() => ({ role: "Writers", options: { path: files.path, additions } }))
  }

  /**
   * Opens the writer on the applied state: the main file, and a copy of the server's WAL. If these
   * files don't match the expected `stamp` (last command and checksum), the writer stays closed,
   * and the result describes the difference.
   */
  readonly open = Effect.fnUntraced(
    function*(this: WriterFiles, copy: ReplicaFile, { stamp, ...options }: Opening, shortenWal: Effect.Effect<void>) {
      const files = this.#files
      const path = this.#name
      const { file } = copy
      yield* this.close
      yield* files.unlink(path, ends)
      yield* shortenWal
      const copied = () => file.flush() ? files.fork(path, file.walBytes) : Effect.die(new Error(file.problem))
      yield* Effect.acquireUseRelease(copy.hold, copied, Effect.sync)
      this.#checkedAtMs = this.#now()
      // Add one second to the time limit for each MB of WAL.
      const limitMs = Math.min(this.#openingMs, migrationMsMax) + file.walBytes / 1000
      const difference = yield* Effect.tapError(
        this.#host.call("open", [{ ...options, path }, stamp], { limitMs }),
        ({ isTimeout }) => Effect.sync(() => this.#openingMs *= isTimeout === true ? 8 : 1)
      )
      if (difference !== undefined) return yield* Effect.as(this.stop, difference)
      // An interruption would lose the handle, and Node ends a process that collects an open one.
      const opening = Effect.promise(async () => this.#wal = await open(`${path}-wal`, "r+"))
      if (options.isTimed) yield* Effect.uninterruptible(opening)
      // Remove the writer's file names now that it has opened them. Another program that opened
      // them would copy uncommitted pages into the main file.
      yield* Effect.ignoreCause(files.unlink(path, ends))
      this.#state = "Fresh"
      return undefined
    }
  )

  /**
   * Closes the writer's connection, which frees its WAL's disk space. The process keeps running.
   */
  readonly close: Effect.Effect<void, HostError> = Effect.suspend(() => {
    this.#forget()
    return this.#host.call("close", [], { limitMs: briefCallMsMax })
  })

  #forget(): void {
    this.#state = "Closed"
    this.#wal?.close().catch(() => {})
    this.#wal = undefined
  }

  /**
   * Syncs the writer's WAL in small steps. The operating system would otherwise write gigabytes of
   * it at once, and the syncs of the Raft log would wait for that. Returns the function that ends
   * the syncs.
   */
  #syncSteadily(): () => void {
    const wal = this.#wal
    if (wal === undefined) return () => {}
    let isRunning = true
    // Stop the writer after a failed sync, because it could read wrong pages. Its request then runs
    // again.
    const onFailure = () => wal === this.#wal && Effect.runFork(this.stop)
    const sync = (): void => {
      if (isRunning && wal === this.#wal) wal.datasync().then(() => setTimeout(sync, syncPauseMs), onFailure)
    }
    const timer = setTimeout(sync, longMs)
    return () => {
      isRunning = false
      clearTimeout(timer)
    }
  }

  get state(): WriterState {
    return this.#state
  }

  /** Makes the writer reopen before its next use, because it has pages that the log never gets. */
  abandon(): void {
    this.#state = "Closed"
  }

  wear(): void {
    if (this.#state === "Fresh") this.#state = "Worn"
  }

  /** Runs tasks in order, and returns their answers. The writer may stop before the last task. */
  run(
    all: ReadonlyArray<Task>,
    limitMs: number
  ): Effect.Effect<ReturnType<typeof answers.decode>["answers"], HostError> {
    if (this.#now() - this.#checkedAtMs > checkMs) {
      this.#checkedAtMs = this.#now()
      return Effect.andThen(this.#host.call("check", [], { limitMs: briefCallMsMax }), () => this.run(all, limitMs))
    }
    const call = this.#host.call("run", [tasks.encode(all)], { limitMs })
    const synced = Effect.acquireUseRelease(Effect.sync(() => this.#syncSteadily()), () => call, Effect.sync)
    return Effect.map(synced, (encoded) => {
      const ran = answers.decode(encoded)
      if (ran.isWorn) this.wear()
      return ran.answers
    })
  }

  readonly next: Effect.Effect<{ readonly part: Uint8Array; readonly hasMore: boolean }, HostError> = Effect.suspend(
    () => this.#host.call("next", [], { limitMs: briefCallMsMax })
  )

  /** The index of the task that was running when `run` failed. The writer notes it in a file. */
  get position(): number {
    return orUndefined(() => new Uint32Array(new Uint8Array(readFileSync(`${this.#name}-task`)).buffer)[0]) ?? 0
  }

  /** Ends the writer's process. Changes that are not in the log are lost. */
  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.#forget()
    return Effect.andThen(this.#host.stop, Effect.ignoreCause(this.#files.unlink(this.#name, [...ends, "-task"])))
  })
}
