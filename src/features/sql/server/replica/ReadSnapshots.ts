/**
 * Lends snapshots of this server's file, which has only committed pages. They take no lock, and
 * outlast a change of the leader. They keep the WAL from being emptied, so their age and number are
 * limited. They have their own processes, because a time limit ends all snapshots of a process.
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
  /** Returns true if no statement has looked at the file. */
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
   * Takes a snapshot of the file, which must show `revision`. `limitMs` applies to each read. With
   * `isExtra`, the limit on the number of snapshots is skipped, and the caller enforces its own.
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
