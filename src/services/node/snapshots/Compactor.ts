/**
 * The compact loop: takes snapshots of the state machine while everything else continues, and
 * deletes the log entries and older snapshots that they replace.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import * as Bootstrap from "../../../domain/Bootstrap.ts"
import type { Command } from "../../../domain/Command.ts"
import * as Compaction from "../../../domain/Compaction.ts"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import * as Log from "../../../domain/Log.ts"
import { configurationAt, isRecovering, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import { SnapshotFailed } from "../../errors/RaftErrors.ts"
import type { DiskUser, LogUse } from "../../machine/interface/DiskUse.ts"
import { together } from "../../machine/interface/EarlyWork.ts"
import { SnapshotPostponed } from "../../machine/interface/SnapshotPostponed.ts"
import * as Histogram from "../../observation/Histogram.ts"
import type { Counts } from "../../observation/Measures.ts"
import type { Storage, StorageError } from "../../Storage.ts"
import type { Applier } from "../apply/Applier.ts"
import type { NodeBase } from "../NodePart.ts"

type Waiting = Deferred.Deferred<Snapshot, SnapshotFailed>

/** The pause before the next attempt after a failed snapshot. */
const failedPauseMs = 5000

/**
 * Saves a snapshot, and turns a defect of `content` into a typed error. The storage remains usable
 * after such a failure.
 */
const saving =
  (save: Storage["Service"]["saveSnapshot"]) =>
  (
    of: Pick<Snapshot, "last" | "configuration" | "level">,
    content: Stream.Stream<Uint8Array>
  ): Effect.Effect<Snapshot, StorageError | SnapshotFailed> => {
    let failure: SnapshotFailed | undefined
    const watched = Stream.tapCause(content, (cause) =>
      Effect.sync(() => {
        if (!Cause.hasDies(cause)) return
        const defect = Cause.squash(cause)
        failure = defect instanceof SnapshotPostponed ? defect : new SnapshotFailed({ message: String(defect) })
      }))
    return Effect.catchCause(
      save(of, watched),
      (cause): Effect.Effect<never, StorageError | SnapshotFailed> =>
        failure === undefined ? Effect.failCause(cause) : Effect.fail(failure)
    )
  }

type Job =
  | Extract<Command, { readonly _tag: "TakeSnapshot" | "Compact" | "DiscardSnapshot" }>
  | { readonly _tag: "Take"; readonly taken: Waiting }
  | { readonly _tag: "Renew"; readonly taken: Waiting }
  | { readonly _tag: "Notify"; readonly done: Deferred.Deferred<void> }

/** The cause of a failed snapshot. */
export type Failure = "DiskFull" | "Unwritable" | "Postponed"

export interface Compactor {
  readonly offer: (job: Job) => void
  /**
   * Takes a snapshot of the applied state, unless the latest one already covers it. Returns the
   * latest snapshot.
   */
  readonly take: Effect.Effect<Snapshot, SnapshotFailed>
  /**
   * Takes a snapshot even if the latest one covers the applied state, because that one is damaged.
   */
  readonly renew: Effect.Effect<Snapshot, SnapshotFailed>
  /** True while the log is full, and the snapshot that would shorten it has failed. */
  readonly isLogStuck: () => boolean
  /** Returns why the latest snapshot has failed, or `undefined` once the server has a newer one. */
  readonly failure: () => Failure | undefined
  /** Waits until no unfinished snapshot keeps an earlier state in memory. */
  readonly released: Effect.Effect<void>
  readonly run: Effect.Effect<never, StorageError>
}

interface Parts extends Pick<NodeBase, "offer" | "state"> {
  readonly storage: Storage["Service"]
  readonly applier: Pick<Applier, "capture" | "lastApplied" | "onSnapshotFailed" | "renumber">
  readonly counts: Counts
  /**
   * Called when the state is copied. The function that it returns is called with the size of the
   * finished snapshot.
   */
  readonly onCapture?: () => (sizeBytes: number) => void
  readonly users: ReadonlyArray<Pick<DiskUser, "delaySnapshot">>
}

/**
 * The longest time that machines may delay a snapshot. It is limited because rate-limited writes
 * and followers may be waiting for that snapshot.
 */
const deferredMsMax = 30_000

const logUseOf = ({ log, settings }: NodeState): LogUse => ({
  bytes: log.bytes,
  bytesMax: settings.logBytesMax,
  entries: Log.length(log),
  entriesMax: settings.logEntriesMax
})

/**
 * Waits while the machines delay a due snapshot, for at most `deferredMsMax`. The wait also ends as
 * soon as another job is queued.
 */
const defer = ({ state, users }: Parts, jobs: Queue.Queue<Job>): Effect.Effect<unknown> => {
  const delay = together(users.map((user) => user.delaySnapshot?.(() => logUseOf(state()))))
  return delay === undefined ? Effect.void : Effect.raceAllFirst([Queue.peek(jobs), delay, Effect.sleep(deferredMsMax)])
}

const reports = {
  StorageError: "no room for a snapshot, so the log keeps growing: free some disk space",
  SnapshotFailed: "the state machine cannot write its state, so there is no snapshot and the log keeps growing. "
    + "Remove the value by a command, and take snapshots on all servers before you change apply"
}

const postponed = "a database cannot be copied into a snapshot at the moment, and this server tries again by itself"

const stillRecovering = "this server was recovered, and is still saving the recovered state: try again later"

/**
 * The messages for a failed snapshot after `titan recover`, in place of `reports`. Such a server
 * takes no requests until it has written its first snapshot (`domain/Bootstrap.ts`), so the
 * messages must say that.
 */
const reportsOfRecovered = {
  StorageError:
    "no room for a snapshot of the recovered state, so this server takes no requests yet: free some disk space",
  SnapshotFailed:
    "the state machine cannot write the recovered state, so this server takes no requests. Make apply return states that the state's schema accepts, and restart "
    + "this server, which then applies its log again"
}

/**
 * Handles a failed snapshot. The node continues, because the log has all data. The next applied
 * entries trigger another attempt.
 */
const handleFailure =
  ({ applier, counts, offer, state }: Parts) =>
  (error: StorageError | SnapshotFailed): Effect.Effect<void, StorageError> => {
    if (error._tag === "StorageError" && error.reason !== "DiskFull") return Effect.fail(error)
    counts.snapshotsFailed++
    const isPostponed = error instanceof SnapshotPostponed
    const line = isPostponed
      ? Effect.logWarning(postponed)
      : Effect.logError((isRecovering(state()) ? reportsOfRecovered : reports)[error._tag])
    return line.pipe(
      Effect.annotateLogs({ node: state().id, problem: error.message }),
      Effect.andThen(applier.onSnapshotFailed),
      Effect.andThen(Effect.sleep(failedPauseMs)),
      Effect.ensuring(
        Effect.sync(() =>
          offer({ _tag: "SnapshotFailed", isUnwritable: error._tag === "SnapshotFailed" && !isPostponed })
        )
      )
    )
  }

/**
 * Copies the state for a snapshot, and finds the configuration that was in force at its last entry.
 * Returns `undefined` if a later snapshot from the leader has replaced the log, because that
 * configuration is then unknown. Even then it reads the copy to its end, because the copy's memory
 * is released only after that.
 */
const capture = Effect.fnUntraced(function*({ applier, state }: Parts, released: Latch.Latch) {
  const { content, last, level } = yield* applier.capture
  released.closeUnsafe()
  if (last.index >= state().log.prev.index) {
    const configuration = configurationAt(state(), last.index)
    return { content, of: { last, configuration, ...(level === undefined ? {} : { level }) } }
  }
  yield* Stream.runDrain(content)
  return undefined
})

/**
 * Writes the first snapshot of a new cluster, or of one that `titan recover` has made. The log of
 * such a cluster skips ahead to a later index (`domain/Bootstrap.ts`). The snapshot ends at `last`,
 * and the log continues from there. The core then decides whether to install the snapshot.
 */
const prepare = Effect.fnUntraced(function*({ applier, offer, state, storage }: Parts, last: EntryId) {
  const renumbering = Bootstrap.findRenumbering(state())
  if (renumbering !== undefined) yield* applier.renumber(renumbering)
  const { content, level } = yield* applier.capture
  const { configuration: { latest }, id } = state()
  const { prepareSnapshot } = storage
  if (prepareSnapshot === undefined) {
    return yield* Effect.die(new Error("a Storage that returns movesTo needs prepareSnapshot"))
  }
  const of = { last, configuration: latest, ...(level === undefined ? {} : { level }) }
  const snapshot = yield* saving(prepareSnapshot)(of, content)
  offer({ _tag: "SnapshotReceived", from: id, term: last.term, snapshot })
})

/** Passes the result of `taking` to the callers that wait for it. */
const answer = (
  parts: Parts,
  waiting: Waiting,
  taking: Effect.Effect<Snapshot, StorageError | SnapshotFailed>
): Effect.Effect<unknown, StorageError> =>
  taking.pipe(
    Effect.tap((snapshot) => Deferred.succeed(waiting, snapshot)),
    Effect.catch((error) =>
      Effect.andThen(
        Deferred.fail(waiting, new SnapshotFailed({ message: error.message })),
        handleFailure(parts)(error)
      )
    )
  )

const report = Effect.fnUntraced(function*({ counts, state }: Parts, taken: Snapshot, beganMs: number) {
  const ms = (yield* Clock.currentTimeMillis) - beganMs
  Histogram.add(counts.snapshotSeconds, ms / 1000)
  const fields = { node: state().id, index: taken.last.index, bytes: taken.sizeBytes, ms }
  yield* Effect.annotateLogs(Effect.logInfo("took a snapshot"), fields)
})

/** Tells the core that no new snapshot is taken, and returns the existing one. */
const skip = ({ offer }: Parts, latest: Snapshot): Snapshot => {
  offer({ _tag: "SnapshotFailed" })
  return latest
}

const renewing = (jobs: Queue.Queue<Job>): Compactor["renew"] =>
  Effect.suspend(() => {
    const waiting: Waiting = Deferred.makeUnsafe()
    Queue.offerUnsafe(jobs, { _tag: "Renew", taken: waiting })
    return Deferred.await(waiting)
  })

/**
 * Classifies the error of a failed snapshot. A `StorageError` can only mean a full disk here,
 * because any other storage error stops the node.
 */
const failureOf = (error: StorageError | SnapshotFailed): Failure =>
  error._tag === "StorageError" ? "DiskFull" : error instanceof SnapshotPostponed ? "Postponed" : "Unwritable"

/** Wraps the storage so that it remembers a failed snapshot until the server has a later one. */
const watched = ({ state, storage }: Parts) => {
  let failed: { readonly afterIndex: LogIndex; readonly failure: Failure } | undefined
  const remember = (error: StorageError | SnapshotFailed) =>
    Effect.sync(() => failed = { afterIndex: state().snapshot.last.index, failure: failureOf(error) })
  const saveSnapshot: ReturnType<typeof saving> = (of, content) =>
    Effect.tapError(saving(storage.saveSnapshot)(of, content), remember)
  const failure = (): Failure | undefined =>
    failed?.afterIndex === state().snapshot.last.index ? failed.failure : undefined
  const isLogStuck = (): boolean => failure() !== undefined && Compaction.isFull(state())
  return { ...storage, saveSnapshot, failure, isLogStuck }
}

export const make = Effect.fnUntraced(function*(parts: Parts) {
  const { applier, offer, state } = parts
  const storage = watched(parts)
  const jobs = yield* Queue.unbounded<Job>()
  /** A requested snapshot that hasn't started yet. Further requests wait for the same one. */
  let requested: Waiting | undefined
  /** The latest snapshot that this loop has taken. The core may not know it yet. */
  let taken = state().snapshot
  const released = Latch.makeUnsafe(true)

  const take = Effect.fnUntraced(function*(isDamaged: boolean) {
    const { snapshot } = state()
    const latest = snapshot.last.index < taken.last.index ? taken : snapshot
    // Decide whether a snapshot is needed before copying the state. A copy can't simply be
    // discarded, because its memory is released only once it has been read to the end.
    const isNew = isDamaged || applier.lastApplied() > latest.last.index
    if (!isNew || applier.lastApplied() < Math.max(1, state().aheadIndex) || mustMove(state())) {
      return skip(parts, latest)
    }
    const beganMs = yield* Clock.currentTimeMillis
    const captured = yield* capture(parts, released)
    if (captured === undefined) return skip(parts, state().snapshot)
    const onSaved = parts.onCapture?.()
    taken = yield* storage.saveSnapshot(captured.of, captured.content)
    onSaved?.(taken.sizeBytes)
    offer({ _tag: "SnapshotTaken", snapshot: taken })
    yield* report(parts, taken, beganMs)
    return taken
  }, Effect.ensuring(released.open))

  const perform = (job: Job): Effect.Effect<unknown, StorageError> => {
    switch (job._tag) {
      case "TakeSnapshot":
        return Effect.catch(
          job.standsFor === undefined ? Effect.andThen(defer(parts, jobs), take(false)) : prepare(parts, job.standsFor),
          handleFailure(parts)
        )
      case "Take":
        requested = undefined
        return answer(parts, job.taken, take(false))
      case "Renew":
        return answer(parts, job.taken, take(true))
      case "Compact":
        return storage.compact(job.start)
      case "DiscardSnapshot":
        return storage.discardSnapshot(job.last)
      case "Notify":
        return Deferred.succeed(job.done, undefined)
    }
  }

  return {
    offer: (job) => void Queue.offerUnsafe(jobs, job),
    take: Effect.suspend(() => {
      // Right after `titan recover`, the latest snapshot lacks the last entries of the old log, so
      // the caller must not get it.
      if (isRecovering(state())) return Effect.fail(new SnapshotFailed({ message: stillRecovering }))
      if (requested !== undefined) return Deferred.await(requested)
      const waiting = Deferred.makeUnsafe<Snapshot, SnapshotFailed>()
      requested = waiting
      Queue.offerUnsafe(jobs, { _tag: "Take", taken: waiting })
      return Deferred.await(waiting)
    }),
    renew: renewing(jobs),
    released: released.await,
    isLogStuck: storage.isLogStuck,
    failure: storage.failure,
    run: Effect.forever(Effect.flatMap(Queue.take(jobs), perform), { disableYield: true })
  } satisfies Compactor
})
