/**
 * Keeps the archive up to date, beside the node and without ever holding it up.
 *
 * The leader uploads at once, and a follower uploads what is still missing after a while. Servers
 * need not agree on who uploads, because they upload only committed entries, which never change.
 * So two servers that both think they lead cause duplicates, but no fork.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import type * as Scope from "effect/Scope"
import type { LogIndex, Term } from "../../domain/Entry.ts"
import { mustMove, type NodeState } from "../../domain/NodeState.ts"
import type { Archive } from "../../services/Archive.ts"
import { bootMs } from "../../services/BootClock.ts"
import { isSettled } from "../../services/node/Leadership.ts"
import type { Watching } from "../../services/node/Observers.ts"
import type { RaftNode } from "../../services/NodeService.ts"
import type { Archiving } from "../../services/status/NodeStatus.ts"
import { type Clocks, CommittedLog } from "./CommittedLog.ts"
import * as Holdings from "./Holdings.ts"
import { findMergeable } from "./Housekeeping.ts"
import { Job } from "./Job.ts"
import * as Limits from "./Limits.ts"
import * as ObjectNames from "./ObjectNames.ts"
import { Uploads } from "./Uploads.ts"

export interface Options {
  /** How far back the archive can restore. */
  readonly keepMs: number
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

class Archiver {
  readonly #parts: Parts
  readonly #committed: CommittedLog
  readonly #jobs: Readonly<Record<"logs" | "base" | "housekeeping", Job>>
  readonly wake: Latch.Latch = Latch.makeUnsafe(true)
  #uploads: Uploads | undefined
  /** The latest list, and the term if this server led. Until it fails, a leader needs no other. */
  #listed: { readonly atMs: number; readonly term: Term | undefined; readonly isValid: boolean } | undefined
  #restorable: LogIndex | undefined
  #needsBase: { readonly sinceMs: number; readonly isUrgent: boolean } | undefined
  #gap: { readonly afterIndex: LogIndex; readonly atMs: number } | undefined
  #expiredMs = -Infinity
  #uploadedMs = -Infinity
  #ledMs = -Infinity

  constructor(parts: Parts) {
    const { clocks, watching } = parts
    const state = watching.state()
    this.#parts = parts
    // A small heap gets a small log, and so must get few kept entries.
    this.#committed = new CommittedLog(state, clocks, Math.min(Limits.keptBytesMax, state.settings.logBytesMax / 2))
    this.#jobs = {
      logs: new Job("upload the log to the archive", clocks.now, Limits.retryMsMax),
      base: new Job("upload a snapshot to the archive", clocks.now, Limits.baseRetryMsMax),
      housekeeping: new Job("merge or delete objects of the archive", clocks.now, Limits.baseRetryMsMax)
    }
  }

  readonly observe = (state: NodeState): void => {
    this.#committed.observe(state)
    const isBehind = state.commitIndex > (this.#restorable ?? 0)
    const hasWork = leads(state) ? isBehind || this.#isFailing || this.#listed?.term !== state.term : this.#keepsMuch
    if (hasWork) this.wake.openUnsafe()
  }

  get #isFailing(): boolean {
    return this.#jobs.logs.failures + this.#jobs.base.failures + this.#jobs.housekeeping.failures > 0
  }

  get #keepsMuch(): boolean {
    return this.#committed.keptBytes > Limits.keptBytesMax / 4
  }

  /** The server that has uploaded of late also merges and deletes. */
  get #isInCharge(): boolean {
    const { clocks, watching } = this.#parts
    return leads(watching.state()) || clocks.now() - this.#uploadedMs < 2 * Limits.followerEveryMs
  }

  /** Returns `undefined` until the cluster has begun its log and its timeline. */
  readonly #open = Effect.fnUntraced({ self: this }, function*() {
    const { node, watching: { hasTimelines: hasTimeline, state } } = this.#parts
    if (this.#uploads !== undefined) return this.#uploads
    const { clusterId, timeline } = yield* node.status
    if (mustMove(state()) || state().lastApplied === 0 || (hasTimeline && timeline === undefined)) return undefined
    const history = ObjectNames.history(clusterId, timeline)
    return this.#uploads = new Uploads({ ...this.#parts, history, hasTimeline, committed: this.#committed })
  })

  #mustList(state: NodeState): boolean {
    if (this.#listed === undefined) return true
    const { atMs, isValid, term } = this.#listed
    const ageMs = this.#parts.clocks.now() - atMs
    if (leads(state)) return !isValid || term !== state.term || ageMs >= Limits.expireEveryMs
    if (this.#keepsMuch && ageMs >= Limits.releaseEveryMs) return true
    const isBehind = state.commitIndex > (this.#restorable ?? 0) || this.#needsBase !== undefined
    return (isBehind || this.#isFailing) && ageMs >= Limits.followerEveryMs
  }

  readonly #list = Effect.fnUntraced({ self: this }, function*(uploads: Uploads) {
    const { clocks, watching: { state } } = this.#parts
    const listed = { atMs: clocks.now(), term: leads(state()) ? state().term : undefined }
    this.#listed = { ...listed, isValid: false }
    // A leader has all committed entries. One that was replaced may lack some, until it learns so.
    yield* uploads.list(() => leads(state()) ? state().log.lastIndex : Infinity)
    this.#listed = { ...listed, isValid: true }
  })

  #distrustList(): void {
    if (this.#listed !== undefined) this.#listed = { ...this.#listed, isValid: false }
  }

  #noteProgress(uploads: Uploads): void {
    this.#restorable = Holdings.restorable(uploads)
    // Without a base, the archive is still going to need entries that are kept now.
    if (this.#restorable === undefined && !leads(this.#parts.watching.state())) return
    this.#committed.release((uploads.findMissing()?.first ?? Infinity) - 1)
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

  readonly #startBase = Effect.fnUntraced({ self: this }, function*(uploads: Uploads) {
    const { clocks, keepMs, node, watching } = this.#parts
    const state = watching.state()
    const present = {
      available: this.#committed.ranges,
      commitIndex: state.commitIndex,
      timeMs: clocks.timeMs(),
      keepMs
    }
    const reason = Holdings.baseReason(uploads, present)
    const isUrgent = reason !== "Due"
    const sinceMs = this.#needsBase?.isUrgent === isUrgent ? this.#needsBase.sinceMs : clocks.now()
    this.#needsBase = reason && { sinceMs, isUrgent }
    if (reason === undefined) return yield* this.#jobs.base.succeed()
    if (!this.#jobs.base.canRun || !(leads(state) || clocks.now() - sinceMs >= Limits.followerBaseMs)) return
    if (reason === "Gap") {
      yield* this.#noteGap(ObjectNames.reach([...uploads.logs, ...present.available], uploads.bases.at(-1)?.index ?? 0))
    }
    const logged = Effect.flatMap(uploads.putBase(node), ({ name, sizeBytes }) => {
      this.#needsBase = undefined
      this.#restorable = Holdings.restorable(uploads)
      return Effect.annotateLogs(Effect.logInfo("uploaded a snapshot to the archive"), { name, bytes: sizeBytes })
    })
    yield* this.#fork(this.#jobs.base, logged)
  })

  #noteGap(afterIndex: LogIndex): Effect.Effect<void> {
    if (this.#gap?.afterIndex === afterIndex) return Effect.void
    this.#gap = { afterIndex, atMs: this.#parts.clocks.now() }
    return Effect.logWarning(
      `the archive lacks entries after revision ${afterIndex}, which this server no longer has. ` +
        "It can't restore the time between that revision and the snapshot that the server uploads next"
    )
  }

  #startHousekeeping(uploads: Uploads): Effect.Effect<unknown> {
    const { now } = this.#parts.clocks
    const { housekeeping } = this.#jobs
    if (!this.#isInCharge) return housekeeping.succeed()
    // Nothing expires while the latest base is not known to lead to the present.
    const isExpiring = now() - this.#expiredMs >= Limits.expireEveryMs && this.#needsBase?.isUrgent !== true
    if (!isExpiring && findMergeable(uploads.logs) === undefined) return housekeeping.succeed()
    if (!housekeeping.canRun) return Effect.void
    // Deleting comes first, because a full archive has no room for a merged log.
    const expired = isExpiring ? Effect.map(uploads.expire(), () => this.#expiredMs = now()) : Effect.void
    const work = Effect.andThen(expired, uploads.mergeAll()).pipe(
      Effect.tapError(() => Effect.sync(() => this.#distrustList())),
      // Another server has merged these logs first.
      Effect.catchIf(({ reason }) => reason === "Missing", () => Effect.void)
    )
    return this.#fork(housekeeping, work)
  }

  readonly #update = Effect.fnUntraced({ self: this }, function*(uploads: Uploads, mustList: boolean) {
    const { state } = this.#parts.watching
    if (mustList) yield* this.#list(uploads)
    this.#noteProgress(uploads)
    yield* this.#startBase(uploads)
    yield* this.#startHousekeeping(uploads)
    const index = leads(state()) ? state().commitIndex : this.#committed.indexOfAge(Limits.followerEveryMs)
    yield* this.#putLogs(uploads, index)
  }, Effect.tapError(() => Effect.sync(() => this.#distrustList())))

  readonly round: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    const { clocks, watching } = this.#parts
    const uploads = yield* this.#open()
    const state = watching.state()
    if (leads(state)) this.#ledMs = clocks.now()
    if (uploads === undefined || !this.#jobs.logs.canRun) return
    const mustList = this.#mustList(state)
    if (mustList || leads(state)) yield* this.#jobs.logs.run(this.#update(uploads, mustList))
  })

  /** Uploads the last entries of a leader that stops, because there may be no next one. */
  readonly finish: Effect.Effect<void> = Effect.suspend(() => {
    const { clocks, watching } = this.#parts
    const hasLed = clocks.now() - this.#ledMs < Limits.retryMsMax || leads(watching.state())
    if (this.#uploads === undefined || this.#listed?.isValid !== true || !hasLed) return Effect.void
    return this.#putLogs(this.#uploads, watching.state().commitIndex).pipe(
      Effect.interruptible,
      Effect.timeout(Limits.stopMsMax),
      Effect.catchCause(() => Effect.logWarning("the server stops before the archive has its last entries"))
    )
  })

  #lagMs(): number {
    const { clocks, watching } = this.#parts
    const isLeader = leads(watching.state())
    if (this.#needsBase?.isUrgent === true) {
      return clocks.now() - this.#needsBase.sinceMs - (isLeader ? 0 : Limits.followerBaseMs)
    }
    // A follower learns of an upload at its next look, and then waits for one more.
    return this.#committed.ageAfter(this.#restorable ?? 0) - (isLeader ? 0 : 2 * Limits.followerEveryMs)
  }

  readonly status = (): Archiving => {
    const { archive: { location }, clocks } = this.#parts
    const { failures = 0, problem } = Object.values(this.#jobs).find((job) => job.failures > 0) ?? {}
    const gap = this.#gap && { afterIndex: this.#gap.afterIndex, ageMs: Math.round(clocks.now() - this.#gap.atMs) }
    return {
      location,
      ...(this.#restorable === undefined ? {} : { index: this.#restorable }),
      lagMs: Math.max(0, Math.round(this.#lagMs())),
      failures,
      ...(problem === undefined ? {} : { problem }),
      ...(gap === undefined ? {} : { gap })
    }
  }
}

/** Uploads until the scope closes. Returns a function that reports the state of the uploads. */
export const run = Effect.fnUntraced(function*(
  node: Node,
  archive: Archive["Service"],
  options: Options
): Effect.fn.Return<() => Archiving, never, Scope.Scope> {
  const { watching } = node
  if (watching === undefined) return yield* Effect.die(new Error("an archive needs a node of RaftNode.layer"))
  const clock = yield* Clock.Clock
  const clocks = { timeMs: () => Math.max(0, Math.ceil(clock.currentTimeMillisUnsafe())), now: () => bootMs(clock) }
  const archiver = new Archiver({ ...options, node, watching, archive, clocks, scope: yield* Effect.scope })
  const named = Effect.annotateLogs({ node: watching.state().id })
  const next = Effect.gen(function*() {
    yield* Effect.timeoutOption(archiver.wake.await, Limits.followerEveryMs)
    // The node's turn has opened the latch, and must end first.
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
  return archiver.status
})
