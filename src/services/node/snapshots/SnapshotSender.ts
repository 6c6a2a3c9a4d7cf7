/**
 * The sending side of InstallSnapshot (paper §7, Figure 13). It sends the latest snapshot in pieces
 * to each follower for which the core requests it. `SnapshotWindow` limits the pieces in flight.
 *
 * Each answer gives the offset at which to continue. If the follower doesn't answer, the sender
 * asks for that offset by sending an empty piece.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { isSnapshotWanted } from "../../../domain/Compaction.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import * as Levels from "../../../domain/Levels.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { hasDiverged, type NodeState } from "../../../domain/NodeState.ts"
import type { Settings } from "../../../domain/Settings.ts"
import type { Snapshot } from "../../../domain/Snapshot.ts"
import type { Outgoing } from "../../adapters/NodeStorage.ts"
import type { NodeTransport, Note } from "../../adapters/NodeTransport.ts"
import type { Counts } from "../../observation/Measures.ts"
import type { Sending } from "../../status/NodeStatus.ts"
import type { SnapshotReader, StorageError } from "../../Storage.ts"
import { monotonicMs } from "../../time/MonotonicClock.ts"
import type { InstallSnapshotResponse, InstallSnapshotResult } from "../../Transport.ts"
import type { NodeBase } from "../NodePart.ts"
import * as PageQuestions from "./PageQuestions.ts"
import { silentTimeouts } from "./SnapshotReceiver.ts"
import { SnapshotWindow } from "./SnapshotWindow.ts"

export interface SnapshotSender {
  /**
   * Sends the latest snapshot to `to` for as long as the core wants that. Continues a transfer that
   * is already running.
   */
  readonly start: (to: NodeId) => Effect.Effect<void>
  readonly onResponse: (from: NodeId, response: InstallSnapshotResponse) => void
  readonly onPageAnswer: (from: NodeId, note: Note) => void
  readonly sending: () => ReadonlyArray<Sending>
  readonly run: Effect.Effect<never, StorageError>
}

interface Parts extends Pick<NodeBase, "offer" | "state" | "storage"> {
  readonly transport: NodeTransport
  /** Writes the snapshot again, because its file is damaged. */
  readonly renew: Effect.Effect<unknown>
  readonly counts: Counts
}

interface Transfer {
  readonly to: NodeId
  readonly answers: Queue.Queue<InstallSnapshotResponse>
  readonly pageAnswers: Queue.Queue<PageQuestions.Answer>
  sending: Sending | undefined
  /**
   * The size of the last `File` whose transfer was abandoned for a later snapshot. Only a smaller
   * file may be abandoned next (`isSuperseded`).
   */
  supersededBytes?: number
}

/**
 * Returns true if the snapshot that ends at `index` is useless to a follower: there is a later
 * snapshot, and the log no longer has the entries right after `index`.
 */
const isOutdated = ({ log, snapshot }: NodeState, index: LogIndex): boolean =>
  snapshot.last.index > index && log.prev.index > index

/** Adds the feature level to a snapshot's description, because a storage may not have stored it. */
const withLevel = (snapshot: Snapshot, { levels }: NodeState): Snapshot => {
  const level = Levels.at(levels, snapshot.last.index)
  return level === undefined ? snapshot : { ...snapshot, level }
}

/**
 * Returns the size of a piece. At a low rate limit it is below `snapshotChunkBytes`, because the
 * pause after a whole chunk would be so long that the receiver gives up the transfer.
 */
const pieceBytesOf = ({ electionTimeoutMsMax, snapshotBytesPerSecondMax, snapshotChunkBytes }: Settings): number => {
  const pauseMsMax = silentTimeouts * electionTimeoutMsMax / 3
  return Math.min(snapshotChunkBytes, Math.ceil(snapshotBytesPerSecondMax * pauseMsMax / 1000))
}

/**
 * The bytes of one transfer: a whole snapshot, or a *difference*, which leaves out the database
 * pages that the follower has already.
 */
interface File extends Pick<SnapshotReader, "snapshot" | "read"> {
  readonly isDifference: boolean
  /** While the transfer is between these offsets, it may be abandoned for a later snapshot. */
  readonly replaceable?: { readonly from: number; readonly to: number }
}

/**
 * A transfer sends at least this share of a snapshot before it is abandoned for a later one,
 * because asking again which pages the follower has takes time too.
 */
const sentShareMin = 1 / 16

/**
 * Returns true if the transfer of an outdated snapshot should be abandoned for the latest one,
 * because the old pages take disk space on the leader. The follower keeps the pages that it has
 * received. A file is abandoned only if it is smaller than the one that was abandoned before it, so
 * that a transfer finishes eventually.
 */
const isSuperseded = (state: NodeState, transfer: Transfer, { replaceable, snapshot }: File, offset: number): boolean =>
  replaceable !== undefined && replaceable.from <= offset && offset < replaceable.to &&
  snapshot.sizeBytes < (transfer.supersededBytes ?? Infinity) && isOutdated(state, snapshot.last.index)

/**
 * Returns true if the transfer should start over from the latest snapshot. `result` is the
 * follower's answer, or `undefined` if none came in time.
 */
const isWorthBeginningAgain = (
  state: NodeState,
  { isDifference, snapshot }: File,
  { acknowledged }: SnapshotWindow,
  result: InstallSnapshotResult | undefined
): boolean => {
  const hasNothing = result?._tag === "Expects" && result.offset === 0
  // The follower has dropped this transfer, but has kept the pages that it received. Begin again by
  // asking which pages it has, so that these aren't sent twice.
  if (hasNothing && isDifference && acknowledged > 0) return true
  return (hasNothing || result === undefined) && isOutdated(state, snapshot.last.index)
}

const nothing: Uint8Array = new Uint8Array(0)

/**
 * Sends one file to one follower, in one term. Ends when the follower has all of it, when the file
 * is damaged, or when the core wants something else.
 */
const sendFile = Effect.fnUntraced(function*(parts: Parts, transfer: Transfer, reader: File) {
  const { state, transport } = parts
  const { settings, term } = state()
  const { snapshotBytesPerSecondMax } = settings
  const pieceBytes = pieceBytesOf(settings)
  const { last, sizeBytes } = reader.snapshot
  const { to } = transfer
  const clock = yield* Clock.Clock
  const nowMs = () => monotonicMs(clock)
  const window = new SnapshotWindow({ pieceBytes, queueMs: settings.heartbeatIntervalMs / 2 })
  /** The rate limit allows nothing more before this time. */
  let pausedUntilMs = 0
  /** The time at which the follower counts as silent. Until then, an answer may still arrive. */
  let silentAtMs = 0

  const send = (offset: number, bytes: Uint8Array) => {
    silentAtMs = nowMs() + settings.electionTimeoutMsMax
    const snapshot = withLevel(reader.snapshot, state())
    return transport.send(to, { _tag: "InstallSnapshot", term, snapshot, offset, bytes })
  }

  const sendNext = Effect.gen(function*() {
    const offset = window.next
    const bytes = yield* reader.read(offset, pieceBytes)
    window.sent(bytes.length, nowMs())
    pausedUntilMs = Math.max(pausedUntilMs, nowMs()) + (bytes.length / snapshotBytesPerSecondMax) * 1000
    yield* send(offset, bytes)
  })

  /** Returns the next answer about this file, or `undefined` if none arrives by `untilMs`. */
  const answerBy = Effect.fnUntraced(function*(untilMs: number) {
    for (;;) {
      const waited = yield* Effect.timeoutOption(
        Queue.take(transfer.answers),
        Duration.millis(Math.max(0, untilMs - nowMs()))
      )
      if (Option.isNone(waited)) return undefined
      const { last: of, result, term: in_ } = waited.value
      if (in_ === term && of.index === last.index && of.term === last.term) return result
    }
  })

  let hasAsked = false
  while (isSnapshotWanted(state(), to) && state().term === term) {
    if (hasDiverged(state())) break
    transfer.sending = { to, index: last.index, offset: window.acknowledged, sizeBytes }
    if (window.isAsking && !hasAsked) {
      hasAsked = true
      yield* send(window.acknowledged, nothing)
    }
    const maySend = window.hasRoom && window.next < sizeBytes
    // Send at once if at most a millisecond of the pause is left, because no timer is shorter.
    if (maySend && pausedUntilMs - nowMs() <= 1) {
      yield* sendNext
      continue
    }
    const result = yield* answerBy(maySend ? pausedUntilMs : silentAtMs)
    if (result === undefined && maySend) continue
    if (isWorthBeginningAgain(state(), reader, window, result)) return "Outdated"
    if (result === undefined) {
      window.silent()
      hasAsked = false
    } else if (result._tag === "Expects") {
      silentAtMs = nowMs() + settings.electionTimeoutMsMax
      window.expects(Math.min(result.offset, sizeBytes), nowMs())
      if (isSuperseded(state(), transfer, reader, window.acknowledged)) return "Superseded"
    } else return result._tag
  }
  return "Unwanted" as const
})

/**
 * Called when a transfer has found the snapshot damaged. Checks whether this server's file is
 * damaged, or only the bytes that were sent. In the first case, it writes the file again.
 */
const onDamaged = Effect.fnUntraced(function*(parts: Parts, { to }: Transfer, reader: SnapshotReader) {
  const fields = { node: parts.state().id, peer: to, index: reader.snapshot.last.index }
  const isWhole = yield* Stream.runDrain(reader.content).pipe(
    Effect.as(true),
    Effect.catchIf((error) => error.reason === "Corrupt", () => Effect.succeed(false))
  )
  const line = Effect.logWarning(
    isWhole ? "a snapshot came in damaged, and is sent again" : "this server's snapshot is damaged, and is taken anew"
  )
  yield* Effect.annotateLogs(line, fields)
  if (!isWhole) yield* parts.renew
})

/**
 * Asks the follower which pages it has, and returns the bytes to send: the snapshot without those
 * pages if possible, or else all of it. Returns `undefined` if the follower doesn't answer.
 */
const chooseFile = Effect.fnUntraced(
  function*({ state, transport }: Parts, transfer: Transfer, reader: Outgoing) {
    const { pageAnswers: responses, to } = transfer
    const { pages: list, snapshot } = reader
    transfer.sending = { to, index: snapshot.last.index, offset: 0, sizeBytes: snapshot.sizeBytes }
    const asking = { transport, state, to, responses, pieceBytes: pieceBytesOf(state().settings) }
    // Drop late answers about pages from an earlier attempt, because they may no longer be true.
    yield* Queue.clear(responses)
    const has = list === undefined ? "Never" : yield* PageQuestions.askAll(asking, list, snapshot.last.index)
    if (has === undefined) return undefined
    // Drop the acknowledgements of pieces that are still queued. They belong to an earlier attempt,
    // which left out other pages and so had other offsets.
    if (list !== undefined) yield* Queue.clear(transfer.answers)
    if (list === undefined || has === "Never") return { ...reader, isDifference: false } satisfies File
    const { pagesBytes, read, sizeBytes } = list.without(has)
    const replaceable = { from: sentShareMin * snapshot.sizeBytes, to: pagesBytes }
    return { snapshot: { ...snapshot, sizeBytes }, read, isDifference: true, replaceable } satisfies File
  }
)

/** Makes one attempt to send the latest snapshot, from the offset that the follower has reached. */
const sendLatest = Effect.fnUntraced(function*(parts: Parts, transfer: Transfer) {
  // A diverged leader sends no snapshot. The follower would get the wrong state, which could then
  // outvote the right one.
  if (hasDiverged(parts.state())) return "Missing"
  const reader = yield* parts.storage.openToSend
  if (reader === undefined) return "Missing"
  const file = yield* chooseFile(parts, transfer, reader)
  if (file === undefined) return "Unanswered"
  const { last, sizeBytes } = file.snapshot
  const fields = { node: parts.state().id, peer: transfer.to, index: last.index, bytes: sizeBytes }
  yield* Effect.annotateLogs(Effect.logInfo("sends a snapshot to a follower"), fields)
  const outcome = yield* sendFile(parts, transfer, file).pipe(
    // A file that cannot be read counts as damaged, like one with a wrong checksum.
    Effect.catchIf((error) => error.reason === "Corrupt", () => Effect.succeed("Damaged" as const))
  )
  if (outcome === "Superseded") transfer.supersededBytes = sizeBytes
  if (outcome === "Damaged") yield* onDamaged(parts, transfer, reader)
  if (outcome === "Received") {
    parts.counts.snapshotsSent++
    parts.offer({ _tag: "SnapshotSent", peer: transfer.to })
    yield* Effect.annotateLogs(Effect.logInfo("a follower has received a snapshot"), fields)
  }
  return outcome
})

const damagedPauses = 5

/** Sends files for as long as the core wants the follower to get a snapshot. */
const serve = Effect.fnUntraced(function*(parts: Parts, transfer: Transfer, isDone: () => boolean) {
  while (!isDone()) {
    const outcome = yield* Effect.scoped(sendLatest(parts, transfer))
    transfer.sending = undefined
    const { electionTimeoutMsMax, heartbeatIntervalMs } = parts.state().settings
    // The first leader of a cluster may still be writing its first snapshot. Retry soon, because no
    // command can be committed until other servers have received it.
    if (outcome === "Missing") yield* Effect.sleep(heartbeatIntervalMs)
    // Pause, so that the follower's next heartbeat answer can tell the core that the snapshot is
    // installed. After damage, pause for longer, because it may happen again.
    if (outcome === "Received") yield* Effect.sleep(electionTimeoutMsMax)
    if (outcome === "Damaged") yield* Effect.sleep(damagedPauses * electionTimeoutMsMax)
  }
})

export const make = Effect.fnUntraced(function*(parts: Parts) {
  const wanted = yield* Queue.unbounded<NodeId>()
  const transfers = new Map<NodeId, Transfer>()

  const begin = Effect.fnUntraced(
    function*(to: NodeId, scope: Scope.Scope, failed: Deferred.Deferred<never, StorageError>) {
      if (transfers.has(to)) return
      const answers = yield* Queue.unbounded<InstallSnapshotResponse>()
      const pageAnswers = yield* Queue.unbounded<PageQuestions.Answer>()
      const transfer: Transfer = { to, answers, pageAnswers, sending: undefined }
      transfers.set(to, transfer)
      // Remove the transfer in the same step as the check that ends it. Otherwise a new request
      // could find it in `transfers` after it has ended, and would not start another.
      const isDone = () => !isSnapshotWanted(parts.state(), to) && transfers.delete(to)
      const ended = Effect.onExit(serve(parts, transfer, isDone), (exit) => {
        if (Exit.isFailure(exit)) Deferred.doneUnsafe(failed, Exit.failCause(exit.cause))
        return Effect.void
      })
      yield* Effect.forkIn(ended, scope)
    }
  )

  const run = Effect.scoped(Effect.gen(function*() {
    const scope = yield* Effect.scope
    const failed = yield* Deferred.make<never, StorageError>()
    const starting = Effect.flatMap(Queue.take(wanted), (to) => begin(to, scope, failed))
    return yield* Effect.raceFirst(Effect.forever(starting, { disableYield: true }), Deferred.await(failed))
  }))

  const sender: SnapshotSender = {
    start: (to) => Effect.sync(() => void Queue.offerUnsafe(wanted, to)),
    onResponse: (from, response) => {
      const transfer = transfers.get(from)
      if (transfer !== undefined) Queue.offerUnsafe(transfer.answers, response)
    },
    onPageAnswer: (from, note) => {
      const transfer = transfers.get(from)
      const answer = PageQuestions.answers.decode(note)
      if (transfer !== undefined && answer !== undefined) Queue.offerUnsafe(transfer.pageAnswers, answer)
    },
    sending: () => [...transfers.values()].flatMap(({ sending }) => sending === undefined ? [] : [sending]),
    run
  }
  return sender
})
