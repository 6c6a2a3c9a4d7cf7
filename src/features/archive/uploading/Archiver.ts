/**
 * Uploads a node's committed entries and snapshots to the archive. It runs in the background, and
 * the node never waits for it. A snapshot in the archive is called a *base*.
 *
 * The leader uploads at once, and a follower uploads what is still missing after a while. Servers
 * need not agree on who uploads, because they upload only committed entries, which never change. So
 * two servers that both think they lead may upload duplicates, but no conflicting entries. Those
 * come from a server that runs on a copy of a data directory (`OwnFolder.ts`).
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { isUnknown } from "../../../domain/Configuration.ts"
import type { LogIndex, Term } from "../../../domain/Entry.ts"
import { knownLeader, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import type { Origin } from "../../../layers/storage/backups/Origin.ts"
import { isSettled } from "../../../services/node/cluster/Leadership.ts"
import type { RaftNode } from "../../../services/node/NodeService.ts"
import type { Watching } from "../../../services/node/Observers.ts"
import type { Archiving } from "../../../services/status/NodeStatus.ts"
import { bootMs } from "../../../services/time/BootClock.ts"
import { type Archive, ArchiveError } from "../Archive.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as OriginObject from "../formats/OriginObject.ts"
import * as Limits from "../Limits.ts"
import * as Objects from "../Objects.ts"
import { type Clocks, CommittedLog } from "./CommittedLog.ts"
import * as Holdings from "./Holdings.ts"
import { findMergeable } from "./Housekeeping.ts"
import { Job } from "./Job.ts"
import { OwnFolder, refuseNested } from "./OwnFolder.ts"
import type { Uploads } from "./Uploads.ts"

export interface Options {
  /** The retention period: how far into the past a restore must be possible. */
  readonly keepMs: number
  readonly origin?: Origin | undefined
}

type Node = Pick<RaftNode["Service"], "status" | "takeSnapshot" | "openSnapshot" | "watching">

interface Parts extends Options {
  readonly node: Node
  readonly watching: Watching
  readonly archive: Archive["Service"]
  readonly clocks: Clocks
  readonly scope: Scope.Scope
}

const leads = (state: NodeState): boolean => isSettled(state) && !mustMove(state)

const failed = (message: string): ArchiveError => new ArchiveError({ reason: "Failed", message })

const notBegun = (): ArchiveError => failed("the archive begins once all members are connected and upgraded")

class Archiver {
  readonly #parts: Parts
  readonly #committed: CommittedLog
  readonly #folder: OwnFolder
  readonly #jobs: Readonly<Record<"logs" | "base" | "housekeeping", Job>>
  readonly wake: Latch.Latch = Latch.makeUnsafe(true)
  /**
   * Locks that keep an operator's `uploadBase` from running at the same time as a regular `round`
   * of uploads, or as the upload of another base.
   */
  readonly #oneRound = Semaphore.makeUnsafe(1)
  readonly #oneBase = Semaphore.makeUnsafe(1)
  #uploads: Uploads | undefined
  /**
   * When the archive was last listed, and the term if this server led at that time. `isValid` turns
   * false after a failure, because the listing may then be out of date.
   */
  #listed: { readonly atMs: number; readonly term: Term | undefined; readonly isValid: boolean } | undefined
  #restorable: LogIndex | undefined
  #needsBase: { readonly sinceMs: number; readonly isUrgent: boolean } | undefined
  #gap: Holdings.Gap | undefined
  /** The next time at which this server deletes expired objects and looks for gaps. */
  #expiresMs = -Infinity
  #uploadedMs = -Infinity
  #ledMs = -Infinity
  #earlyLists = Limits.earlyLists
  /**
   * True if this server's log shows that the cluster has used an archive before, so that the first
   * listing should find a base. False after that listing.
   */
  #expectsBase: boolean
  /**
   * Entries up to this index may have been applied by an earlier version of the user's program,
   * because they precede the start of this process or the latest upgrade of a state machine. It is
   * `undefined` until it is known, as on a server that is still joining.
   */
  #startIndex: LogIndex | undefined
  #versionSum: number

  constructor(parts: Parts) {
    const { clocks, watching } = parts
    const state = watching.state()
    this.#parts = parts
    // Also limit the memory for entries that await their upload by `logBytesMax`, because the
    // default of that setting shrinks with a small heap.
    this.#committed = new CommittedLog(state, clocks, Math.min(Limits.keptBytesMax, state.settings.logBytesMax / 2))
    this.#expectsBase = !mustMove(state) && this.#committed.endsWithTime
    this.#startIndex = isUnknown(state.configuration.latest) ? undefined : this.#committed.recovered
    this.#versionSum = watching.versionSum()
    this.#folder = new OwnFolder({ ...parts, leads, committed: this.#committed })
    this.#jobs = {
      logs: new Job("upload the log to the archive", clocks.now, Limits.retryMsMax),
      base: new Job("upload a snapshot to the archive", clocks.now, Limits.baseRetryMsMax),
      housekeeping: new Job("merge or delete objects of the archive", clocks.now, Limits.baseRetryMsMax)
    }
  }

  readonly observe = (state: NodeState): void => {
    this.#committed.observe(state)
    const isBehind = state.commitIndex > (this.#restorable ?? 0)
    if (isBehind && leads(state)) this.#ledMs = this.#parts.clocks.now()
    const hasWork = leads(state) ? isBehind || this.#isFailing || this.#listed?.term !== state.term : this.#keepsMuch
    if (hasWork) this.wake.openUnsafe()
  }

  get #isFailing(): boolean {
    return this.#jobs.logs.failures + this.#jobs.base.failures + this.#jobs.housekeeping.failures > 0
  }

  get #keepsMuch(): boolean {
    return this.#committed.keptBytes > Limits.keptBytesMax / 4
  }

  /** True if this server merges and deletes objects: it leads, or has uploaded recently. */
  get #isInCharge(): boolean {
    const { clocks, watching } = this.#parts
    return leads(watching.state()) || clocks.now() - this.#uploadedMs < 2 * Limits.followerEveryMs
  }

  /**
   * Returns the uploader for this cluster's folder. Returns `undefined` while a new cluster is
   * still setting up its log, or has no timeline yet. The timeline is part of the folder's name: a
   * random id that changes when the cluster is created, restored or recovered.
   */
  readonly #open = Effect.fnUntraced({ self: this }, function*() {
    const { archive, node, watching: { hasTimelines: hasTimeline, state } } = this.#parts
    if (this.#uploads !== undefined) return this.#uploads
    const { clusterId, timeline } = yield* node.status
    if (mustMove(state()) || state().lastApplied === 0 || (hasTimeline && timeline === undefined)) {
      return leads(state()) && this.#committed.ageAfter(0) > Limits.retryMsMax ? yield* notBegun() : undefined
    }
    const history = yield* ObjectNames.current(archive, clusterId, timeline)
    yield* refuseNested(archive, history)
    if (this.#parts.origin?.clusterId === clusterId) yield* OriginObject.put(archive, history, this.#parts.origin)
    return this.#uploads = yield* this.#folder.open(history)
  })

  #mustList(state: NodeState): boolean {
    if (this.#listed === undefined) return true
    const { atMs, isValid, term } = this.#listed
    const ageMs = this.#parts.clocks.now() - atMs
    if (leads(state) && (!isValid || term !== state.term || ageMs >= Limits.expireEveryMs)) return true
    if (!leads(state) && this.#keepsMuch && ageMs >= Limits.releaseEveryMs) return true
    const isBehind = state.commitIndex > (this.#restorable ?? 0) || this.#needsBase !== undefined
    if (leads(state) && isBehind && this.#earlyLists > 0) return true
    return (isBehind || this.#isFailing) && ageMs >= Limits.followerEveryMs
  }

  /**
   * Lists the archive, and returns the uploader to use from here on. It differs from `uploads` if
   * the cluster has moved to another folder.
   */
  readonly #list = Effect.fnUntraced({ self: this }, function*(uploads: Uploads) {
    const { clocks, watching: { state } } = this.#parts
    const listed = { atMs: clocks.now(), term: leads(state()) ? state().term : undefined }
    const termBefore = this.#listed?.term
    this.#listed = { ...listed, isValid: false }
    if (listed.term !== termBefore) this.#expiresMs = -Infinity
    yield* this.#folder.check(uploads, () => {
      this.#uploads = undefined
      this.#restorable = undefined
    })
    const followed = yield* this.#folder.follow(uploads)
    const isGone = this.#expectsBase && followed.bases.length === 0 && this.#folder.forkedMs === undefined
    this.#expectsBase = false
    if (isGone) yield* followed.noteEmpty()
    if (listed.term !== undefined) this.#earlyLists--
    this.#listed = { ...listed, isValid: true }
    return this.#uploads = followed
  })

  #distrustList(): void {
    if (this.#listed !== undefined) this.#listed = { ...this.#listed, isValid: false }
  }

  #noteProgress(uploads: Uploads): void {
    const reached = Holdings.restorable(uploads)
    // Count nothing beyond this server's commit index. A follower can't compare later entries with
    // its own yet, and a copy of the cluster may have uploaded them.
    this.#restorable = reached && Math.min(reached, this.#parts.watching.state().commitIndex)
    // A follower frees no entries while the archive has no base, because the archive will need them
    // once it gets one.
    if (this.#restorable === undefined && !leads(this.#parts.watching.state())) return
    const stored = (uploads.findMissing()?.first ?? Infinity) - 1
    // Free the uploaded entries, but keep the commit times of those that a restore can't reach
    // because of a gap. The reported lag is computed from those times.
    this.#committed.release(stored, Math.min(stored, this.#restorable ?? stored))
  }

  #putLogs(uploads: Uploads, index: LogIndex): Effect.Effect<void, unknown> {
    return uploads.putLogs(index, () => {
      this.#uploadedMs = this.#parts.clocks.now()
      this.#noteProgress(uploads)
    })
  }

  #fork(job: Job, work: Effect.Effect<unknown, unknown>): Effect.Effect<unknown> {
    return Effect.forkIn(job.run(work), this.#parts.scope)
  }

  #present(): Holdings.Present {
    const { clocks, keepMs, watching } = this.#parts
    const state = watching.state()
    // After a state machine is upgraded to a new version, the archive needs a new base. Otherwise a
    // restore would run the upgrade's conversion again, although the program may have edited or
    // removed it since.
    const versionSum = watching.versionSum()
    if (versionSum !== this.#versionSum) this.#startIndex = undefined
    this.#versionSum = versionSum
    this.#startIndex ??= state.commitIndex
    return {
      available: this.#committed.ranges,
      commitIndex: state.commitIndex,
      timeMs: clocks.timeMs(),
      keepMs,
      deployedIndex: watching.hasOwnMachines ? Math.min(this.#startIndex, state.lastApplied) : 0
    }
  }

  #putBase(uploads: Uploads): Effect.Effect<ObjectNames.Base, Error> {
    const { clocks, node } = this.#parts
    return Effect.tap(this.#oneBase.withPermit(uploads.putBase(node)), ({ name, sizeBytes }) => {
      this.#needsBase = undefined
      this.#expiresMs = Math.min(this.#expiresMs, clocks.now() + Limits.gapCheckMs)
      this.#restorable = Holdings.restorable(uploads)
      return Effect.annotateLogs(Effect.logInfo("uploaded a snapshot to the archive"), { name, bytes: sizeBytes })
    })
  }

  readonly #startBase = Effect.fnUntraced({ self: this }, function*(uploads: Uploads) {
    const { clocks, watching } = this.#parts
    const state = watching.state()
    const present = this.#present()
    const reason = Holdings.baseReason(uploads, present)
    const isUrgent = reason !== "Due"
    const sinceMs = this.#needsBase?.isUrgent === isUrgent ? this.#needsBase.sinceMs : clocks.now()
    this.#needsBase = reason && { sinceMs, isUrgent }
    if (reason === undefined) return yield* this.#jobs.base.succeed()
    if (!this.#jobs.base.canRun || !(leads(state) || clocks.now() - sinceMs >= Limits.followerBaseMs)) return
    if (reason === "Gap") {
      const afterIndex = ObjectNames.reach([...uploads.logs, ...present.available], uploads.bases.at(-1)?.index ?? 0)
      yield* this.#noteGap({ afterIndex, timeMs: present.timeMs })
    }
    yield* this.#fork(this.#jobs.base, this.#putBase(uploads))
  })

  #noteGap(gap: Holdings.Gap | undefined): Effect.Effect<void> {
    const isKnown = this.#gap?.afterIndex === gap?.afterIndex
    this.#gap = gap
    return gap === undefined || isKnown ? Effect.void : Effect.logWarning(
      `the archive lacks entries after revision ${gap.afterIndex}, which this server no longer has. ` +
        "It can't restore the time between that revision and its next snapshot"
    )
  }

  readonly #expire = Effect.fnUntraced({ self: this }, function*(uploads: Uploads) {
    const { clocks, watching } = this.#parts
    const isUrgent = this.#needsBase?.isUrgent === true
    // Without a timeline, clusters with the same id share a folder. If the folder has no base from
    // which this server's log continues (`isUrgent`), the latest base may be another cluster's, so
    // expire nothing.
    if (watching.hasTimelines || !isUrgent) yield* uploads.expire()
    const gap = isUrgent ? undefined : yield* uploads.findGap()
    const mayClose = gap !== undefined && gap.afterIndex !== this.#gap?.afterIndex
    if (!isUrgent && this.#needsBase?.isUrgent !== true) yield* this.#noteGap(gap)
    this.#expiresMs = clocks.now() + (mayClose ? Limits.gapCheckMs : Limits.expireEveryMs)
  })

  #startHousekeeping(uploads: Uploads): Effect.Effect<unknown> {
    const { housekeeping } = this.#jobs
    if (!this.#isInCharge) return housekeeping.succeed()
    if (!housekeeping.canRun) return Effect.void
    const isExpiring = this.#parts.clocks.now() >= this.#expiresMs
    if (!isExpiring && findMergeable(uploads.logs) === undefined) return housekeeping.succeed()
    const merging = uploads.mergeAll().pipe(
      Effect.tapError(() => Effect.sync(() => this.#distrustList())),
      // A missing log is no failure: it means that another server has merged these logs first.
      Effect.catchIf(({ reason }) => reason === "Missing", () => Effect.void)
    )
    // Deleting comes first, because a full archive has no room for a merged log.
    return this.#fork(housekeeping, isExpiring ? Effect.andThen(this.#expire(uploads), merging) : merging)
  }

  readonly #update = Effect.fnUntraced({ self: this }, function*(mustList: boolean) {
    const { state } = this.#parts.watching
    const opened = yield* this.#open()
    if (opened === undefined) return
    const uploads = mustList ? yield* this.#list(opened) : opened
    this.#noteProgress(uploads)
    yield* this.#startBase(uploads)
    yield* this.#startHousekeeping(uploads)
    const index = leads(state()) ? state().commitIndex : this.#committed.indexOfAge(Limits.followerEveryMs)
    yield* this.#putLogs(uploads, index)
  }, Effect.tapError(() => Effect.sync(() => this.#distrustList())))

  readonly round: Effect.Effect<void> = Effect.suspend(() => {
    const { clocks, watching } = this.#parts
    const state = watching.state()
    if (leads(state)) this.#ledMs = clocks.now()
    const mustList = this.#mustList(state)
    const isDue = this.#jobs.logs.canRun && (mustList || leads(state))
    return isDue ? this.#jobs.logs.run(this.#oneRound.withPermit(this.#update(mustList))) : Effect.void
  })

  readonly #openAndList = Effect.fnUntraced({ self: this }, function*() {
    const uploads = (yield* this.#open()) ?? (yield* notBegun())
    return yield* this.#list(uploads)
  })

  /** Uploads a base even if none is due. The upload goes on if the caller stops waiting. */
  readonly uploadBase = Effect.gen({ self: this }, function*() {
    const { archive, scope } = this.#parts
    const uploads = yield* this.#oneRound.withPermit(this.#openAndList())
    const { index, name, sizeBytes } = yield* Fiber.join(yield* Effect.forkIn(this.#putBase(uploads), scope))
    // A replay fails while a gap precedes the base. If this upload fails, a later round reports it.
    const putLogs = Effect.suspend(() => this.#uploads === uploads ? this.#putLogs(uploads, index) : Effect.void)
    yield* Effect.ignore(this.#oneRound.withPermit(putLogs))
    return { location: Objects.locate(archive, name), index, sizeBytes }
  })

  /**
   * Returns true if the archive should end with a base when this server stops. Without a successor,
   * no leader logs the checksums for the last commands of users' machines, and a question about
   * their state needs a base instead (`PastState.ts`). A large one would delay the stop.
   */
  #needsLastBase(uploads: Uploads | undefined, index: LogIndex): boolean {
    const { hasOwnMachines, state } = this.#parts.watching
    const { id, snapshot, unsnapshottedBytes } = state()
    return hasOwnMachines && (knownLeader(state()) ?? id) === id && (uploads?.bases.at(-1)?.index ?? index) < index
      && snapshot.sizeBytes + unsnapshottedBytes <= Limits.lastBaseBytesMax
  }

  /**
   * Uploads the entries up to `index` when the server stops. It adds a base if one is needed,
   * because a program may stop before its first round, or during the upload of its base.
   */
  readonly #putRest = Effect.fnUntraced({ self: this }, function*(index: LogIndex) {
    const needsBase = (uploads: Uploads): boolean => Holdings.baseReason(uploads, this.#present()) !== undefined
    const known = this.#listed?.isValid === true ? this.#uploads : undefined
    const uploads = known === undefined || needsBase(known) ? yield* this.#openAndList() : known
    // Upload the logs first, because the time limit of the stop may run out during a base's upload.
    yield* this.#putLogs(uploads, index)
    if (needsBase(uploads) || this.#needsLastBase(uploads, index)) {
      yield* Effect.andThen(this.#putBase(uploads), this.#putLogs(uploads, index))
    }
  })

  /**
   * Uploads the last entries when a leader stops, because no later leader may come to upload them.
   */
  readonly finish: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { clocks, watching } = this.#parts
    const { commitIndex } = watching.state()
    const hasLed = clocks.now() - this.#ledMs < Limits.retryMsMax || leads(watching.state())
    const isBehind = (): boolean => (this.#restorable ?? 0) < commitIndex
    if (!hasLed || !(isBehind() || this.#needsLastBase(this.#uploads, commitIndex))) return
    // Retry once, because the first attempt fails if this server has to move to a new folder.
    const stored = Effect.retry(this.#putRest(commitIndex), { times: 1 })
    yield* Effect.ignoreCause(Effect.timeout(Effect.interruptible(stored), Limits.stopMsMax))
    this.#restorable = this.#uploads && Holdings.restorable(this.#uploads)
    if (isBehind()) yield* Effect.logWarning("the server stops before the archive has its last entries")
  })

  #lagMs(): number {
    const { clocks, watching } = this.#parts
    const withoutBaseMs = this.#needsBase?.isUrgent === true ? clocks.now() - this.#needsBase.sinceMs : 0
    const lagMs = Math.max(withoutBaseMs, this.#committed.ageAfter(this.#restorable ?? 0))
    // Subtract a follower's normal delay from its lag. It lists the archive only once a minute, and
    // uploads only entries that have waited for a minute.
    return leads(watching.state()) ? lagMs : lagMs - 2 * Limits.followerEveryMs
  }

  readonly status = (): Archiving => {
    const { archive: { location }, clocks, keepMs } = this.#parts
    const { failures = 0, problem } = Object.values(this.#jobs).find((job) => job.failures > 0) ?? {}
    // Only the server in charge reports a gap. The others don't search for gaps, so they would
    // never learn that it has closed.
    const found = this.#isInCharge ? this.#gap : undefined
    const loss = this.#uploads?.loss
    // Two things can be wrong: archived objects were deleted (`loss`), or the log has a gap. Report
    // the more recent one, because an alert stays active only while the reported problem is recent.
    // Reporting the older one could end the alert too early.
    const known = loss !== undefined && loss.timeMs > (found?.timeMs ?? -Infinity) ? loss : found
    const gap = known && { afterIndex: known.afterIndex, ageMs: Math.max(0, clocks.timeMs() - known.timeMs) }
    return {
      location,
      keepMs,
      ...(this.#restorable === undefined ? {} : { index: this.#restorable }),
      ...this.#uploads?.view,
      lagMs: Math.max(0, Math.round(this.#lagMs())),
      failures,
      ...(problem === undefined ? {} : { problem }),
      ...(this.#folder.forkedMs === undefined ? {} : { forkAgeMs: clocks.now() - this.#folder.forkedMs }),
      ...(gap === undefined ? {} : { gap })
    }
  }
}

export type Running = Pick<Archiver, "status" | "uploadBase">

/** Uploads until the scope closes. */
export const run = Effect.fnUntraced(function*(
  node: Node,
  archive: Archive["Service"],
  options: Options
): Effect.fn.Return<Running, never, Scope.Scope> {
  const { watching } = node
  if (watching === undefined) return yield* Effect.die(new Error("an archive needs a node of RaftNode.layer"))
  const clock = yield* Clock.Clock
  const clocks = { timeMs: () => Math.max(0, Math.ceil(clock.currentTimeMillisUnsafe())), now: () => bootMs(clock) }
  const archiver = new Archiver({ ...options, node, watching, archive, clocks, scope: yield* Effect.scope })
  const named = Effect.annotateLogs({ node: watching.state().id })
  const next = Effect.gen(function*() {
    yield* Effect.timeoutOption(archiver.wake.await, Limits.followerEveryMs)
    // The node opens the `wake` latch in the middle of its own work. Yield, so that it finishes
    // first.
    yield* Effect.yieldNow
    const beganMs = clocks.now()
    yield* archiver.round
    yield* Effect.sleep(Math.max(0, beganMs + Limits.uploadEveryMs - clocks.now()))
    archiver.wake.closeUnsafe()
    archiver.observe(watching.state())
  })
  yield* watching.watch(archiver.observe)
  yield* Effect.addFinalizer(() => named(archiver.finish))
  yield* Effect.forkScoped(named(Effect.forever(next)))
  return { status: archiver.status, uploadBase: named(archiver.uploadBase) }
})
