/**
 * Provides read snapshots of this server's SQLite file: consistent views of the committed data, for
 * several reads in a row. They are not Raft snapshots.
 *
 * A snapshot takes no lock, and stays valid when the leader changes. Open snapshots keep the WAL
 * from being emptied, so their age and number are limited. Snapshots run in separate child
 * processes, because a read that exceeds its time limit ends its process, with all snapshots in
 * that process.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type { Counters, Options } from "../../engine/Reader.ts"
import { briefCallMsMax, slowReadsMax, snapshotLimits } from "../../model/Limits.ts"
import { type Statement, timeLimit } from "../../model/Messages.ts"
import type { Host, HostError, MakeHost } from "../SqliteProcess.ts"
import { Checkpoints } from "./Checkpoints.ts"

export interface Snapshot {
  /** The snapshot has at least this revision. */
  readonly revision: number
  /** Returns the reply, or `undefined` if the snapshot has ended. */
  readonly read: (statement: Statement) => Effect.Effect<Uint8Array | undefined>
  /** Returns true if no statement of this snapshot has read from the database file yet. */
  readonly isUnused: Effect.Effect<boolean>
  readonly close: Effect.Effect<void>
}

export type Lent = Snapshot | "TooMany" | "NoFile"

interface Parts {
  readonly options: Options
  readonly makeHost: MakeHost
  readonly fork: (work: Effect.Effect<unknown>) => Fiber.Fiber<unknown>
  readonly hasFile: () => boolean
  readonly walBytes: () => number
  readonly checkpoint: Effect.Effect<void>
}

interface Process {
  readonly host: Host<"SnapshotReaders">
  readonly snapshots: Set<number>
  calls: number
}

export class ReadSnapshots {
  readonly #parts: Parts
  readonly #processes: ReadonlyArray<Process>
  readonly #checkpoints: Checkpoints
  #lastId = 0

  constructor(parts: Parts) {
    const { checkpoint, makeHost, options, walBytes } = parts
    this.#parts = parts
    this.#processes = Array.from({ length: slowReadsMax }, () => ({
      host: makeHost(() => ({ role: "SnapshotReaders", options })),
      snapshots: new Set<number>(),
      calls: 0
    }))
    // End all snapshots for a checkpoint when the WAL is too large. The limit on their age isn't
    // enough, because overlapping snapshots would let the WAL grow forever.
    this.#checkpoints = new Checkpoints(walBytes, Effect.andThen(this.stop, checkpoint), snapshotLimits.walBytes)
  }

  /** Ends all snapshots. */
  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    for (const { snapshots } of this.#processes) snapshots.clear()
    return Effect.forEach(this.#processes, ({ host }) => host.stop, { concurrency: "unbounded", discard: true })
  })

  /**
   * Runs `call` for the snapshot `id`. If that snapshot has ended, returns `undefined` without
   * running it, because the file may be gone.
   */
  #call<A>(process: Process, id: number, call: Effect.Effect<A, HostError>): Effect.Effect<A | undefined, HostError> {
    const counted = Effect.suspend(() => {
      if (!process.snapshots.has(id) || !this.#parts.hasFile()) return Effect.undefined
      process.calls++
      return Effect.ensuring(call, Effect.sync(() => process.calls--))
    })
    return Effect.retry(this.#checkpoints.around(counted), { while: ({ isPassedOver }) => isPassedOver === true })
  }

  /**
   * Takes a snapshot of the file. Readers of the file must already see `revision`. `limitMs` is the
   * time limit of each read. With `isExtra`, the limit on the number of snapshots doesn't apply,
   * and the caller enforces a limit of its own.
   */
  open(revision: number, counters: Counters | undefined, limitMs: number, isExtra = false): Effect.Effect<Lent> {
    const { fork } = this.#parts
    const count = this.#processes.reduce((sum, { snapshots }) => sum + snapshots.size, 0)
    if (count >= snapshotLimits.count && !isExtra) return Effect.succeed("TooMany")
    const process = this.#processes.reduce((a, b) =>
      (b.calls - a.calls || b.snapshots.size - a.snapshots.size) < 0 ? b : a
    )
    const { host, snapshots } = process
    const id = ++this.#lastId
    snapshots.add(id)
    const end = Effect.suspend(() => snapshots.delete(id) ? Effect.ignore(host.call("end", [id])) : Effect.void)
    const expiry = fork(Effect.delay(end, snapshotLimits.ageMs))
    const close = Effect.sync(() => {
      expiry.interruptUnsafe()
      fork(end)
    })
    const read: Snapshot["read"] = (statement) =>
      Effect.catch(
        this.#call(process, id, host.call("read", [id, statement, revision], { limitMs })),
        ({ isTimeout }) => Effect.as(close, isTimeout === true ? timeLimit(limitMs) : undefined)
      )
    const isUnused = Effect.match(this.#call(process, id, host.call("isUnused", [id], { limitMs: briefCallMsMax })), {
      onSuccess: (answer) => answer === true,
      onFailure: () => false
    })
    return this.#call(process, id, host.call("begin", [id, counters], { limitMs: briefCallMsMax })).pipe(
      Effect.onError(() => close),
      Effect.match({ onSuccess: (): Lent => ({ revision, read, isUnused, close }), onFailure: (): Lent => "NoFile" })
    )
  }
}
