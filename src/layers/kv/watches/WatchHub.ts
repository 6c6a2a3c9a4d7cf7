/**
 * Serves the watches of one server from the change log of its store.
 *
 * A *watcher* is the state of one watch, and its *reader* is the fiber that pulls the watch's
 * messages. A *position* is the number of a change in the change log. A *restore* means that the
 * store has loaded a snapshot, which renumbers all positions.
 *
 * - A watcher that has seen everything belongs to the *live* scan, which looks at each new change
 *   once and finds its watchers in an index.
 * - A watcher that lags behind, because it starts in the past or reads slowly, belongs to the
 *   *catch-up* scan, which reads history for all such watchers together. A watcher that arrives
 *   during this scan joins it if the scan has not passed its position, and otherwise waits for the
 *   next one. When the catch-up scan reaches the position of the live scan, the two merge.
 *
 * Watchers keep only the positions of their changes. The changes are encoded when the reader asks
 * for them. So no reader delays another one, and a reader that falls behind the compaction gets
 * `Compacted`.
 *
 * The scans work in *slices* of a millisecond or two, and yield between them. Their fiber lives
 * only while there is something to do.
 */
import * as Cause from "effect/Cause"
import * as Channel from "effect/Channel"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import { inSlices } from "../../../services/scheduling/Slices.ts"
import { LinkedSet } from "../../../support/LinkedMap.ts"
import type { WatchRequest } from "../full-path/Messages.ts"
import type { KeySet } from "../rights/KeySet.ts"
import type { ChangeLog } from "../store/ChangeLog.ts"
import { SliceBudget } from "./SliceBudget.ts"
import { type Place, Watcher } from "./Watcher.ts"
import * as WatchMessages from "./WatchMessages.ts"
import { WatchProgress } from "./WatchProgress.ts"
import { isSkipped, WatchScan } from "./WatchScan.ts"

/** Limits of the work and the memory that watches take. */
export interface Limits {
  /** The maximum work of a scan in one slice. See `WatchScan.advance`. */
  readonly steps: number
  /**
   * The bytes of messages that all readers together may take in one slice. Further readers wait for
   * the next slice (`SliceBudget`).
   */
  readonly sliceBytes: number
  /**
   * Returns the size limit of a message, given the number of watchers. Each watcher may hold one
   * unsent message in memory.
   */
  readonly messageBytes: (watchers: number) => number
  /**
   * Returns how many runs of consecutive changes a watcher may collect. A watcher that reaches this
   * limit leaves its scan until its reader has taken those changes.
   */
  readonly runs: (watchers: number) => number
}

const within = (value: number, min: number, max: number): number => Math.floor(Math.max(min, Math.min(max, value)))

/** With these limits, a slice takes a millisecond or two. */
const defaults: Limits = {
  steps: 8192,
  sliceBytes: 256 << 10,
  messageBytes: (watchers) => within((64 << 20) / watchers, 4 << 10, 1 << 20),
  runs: (watchers) => within((1 << 20) / watchers, 64, 4096)
}

/** The cost of adding one watcher to a scan, in the unit of `Limits.steps`. */
const joinSteps = 8

type Messages = Pull.Pull<readonly [Uint8Array, ...ReadonlyArray<Uint8Array>]>

export interface WatchHub {
  /** The number of open watches. */
  readonly size: () => number
  /** Returns the messages of a watch, which `WatchFrames.decode` reads. */
  readonly watch: (request: WatchRequest, place: Place, group?: string, visible?: KeySet) => Stream.Stream<Uint8Array>
  /**
   * Returns a `Progress` event with the store's latest revision. Each watch of `group` also reports
   * its progress, once it has delivered its pending changes.
   */
  readonly tellProgress: (group: string) => Stream.Stream<Uint8Array>
}

/**
 * Makes the hub that serves watches of `changes`. It needs no closing. The scans run in `context`.
 */
export const make = (
  changes: ChangeLog,
  limits: Limits = defaults,
  context: Context.Context<never> = Context.empty()
): WatchHub => {
  const hub = new Hub(changes, limits, context)
  changes.onChanged(hub.onChanged)
  changes.keepCompactedWhile?.(() => hub.size > 0)
  return { size: () => hub.size, watch: hub.watch, tellProgress: hub.tellProgress }
}

class Hub {
  readonly #changes: ChangeLog
  readonly #limits: Limits
  readonly #room: SliceBudget
  readonly #messages: WatchMessages.WatchMessages
  readonly #progress: WatchProgress
  readonly #watchers = new Set<Watcher>()
  #live: WatchScan
  #catchUp: WatchScan | undefined
  /**
   * Watchers that are still to be added to the catch-up scan. The scan begins once none is left.
   */
  #joining = new Set<Watcher>()
  /**
   * Watchers that wait for the next catch-up scan, because the present scans are past their
   * position.
   */
  #waiting = new Set<Watcher>()
  /**
   * Watchers whose position in the change log still has to be found again after the last restore.
   */
  #restored = new Set<Watcher>()
  /**
   * The scans from before the last restore. `#resume` uses them to learn which revision each
   * watcher had reached.
   */
  #former: ReadonlyArray<WatchScan> = []
  /** Watchers whose readers are to be woken, because there may be a message for them. */
  readonly #ready = new LinkedSet<Watcher>()
  /**
   * The id of the cluster's timeline at the last call of `onChanged`. A cluster gets a new timeline
   * when it is created, restored from a backup or recovered. All readers are then woken, so that
   * they send the new id to their clients.
   */
  #timelineId: string | undefined
  readonly #context: Context.Context<never>
  #isRunning = false
  /** A defect of the scans. It ends all watches. */
  #defect: Cause.Cause<never> | undefined

  constructor(changes: ChangeLog, limits: Limits, context: Context.Context<never>) {
    this.#changes = changes
    this.#limits = limits
    this.#context = context
    this.#room = new SliceBudget(limits.sliceBytes)
    this.#messages = new WatchMessages.WatchMessages(changes, this.#room)
    this.#progress = new WatchProgress(changes)
    this.#live = new WatchScan(changes, changes.endPosition)
    this.#timelineId = changes.timelineId
  }

  get size(): number {
    return this.#watchers.size
  }

  // ---- readers

  readonly watch: WatchHub["watch"] = (request, place, group, visible) =>
    Stream.fromChannel(Channel.fromTransform((_, scope) =>
      Effect.suspend(() => {
        const watcher = new Watcher(request, this.#changes.revision, place, group, visible)
        return this.#open(watcher, place.timeline?.id ?? place.clusterId, scope)
      })
    ))

  /**
   * Registers a watcher until `scope` closes. This is a separate method so that the finalizer's
   * closure does not keep the watch request in memory.
   */
  #open(watcher: Watcher, id: string, scope: Scope.Scope): Effect.Effect<Messages> {
    this.#watchers.add(watcher)
    this.#place(watcher)
    return Effect.as(Scope.addFinalizer(scope, Effect.sync(() => this.#remove(watcher))), this.#pull(watcher, id))
  }

  readonly tellProgress = (group: string): Stream.Stream<Uint8Array> =>
    Stream.sync(() => {
      for (const watcher of this.#watchers) if (watcher.group === group) this.#tellProgress(watcher)
      this.#run()
      return WatchMessages.event("Progress", this.#changes.revision)
    })

  #tellProgress(watcher: Watcher): void {
    watcher.isProgressDue = true
    this.#ready.add(watcher)
  }

  #remove(watcher: Watcher): void {
    this.#watchers.delete(watcher)
    this.#scanOf(watcher)?.delete(watcher)
    this.#restored.delete(watcher)
    this.#joining.delete(watcher)
    this.#waiting.delete(watcher)
    this.#ready.delete(watcher)
  }

  /**
   * Returns the effect that gets a watcher's next messages. `id` is the id of the timeline when the
   * watch begins, or of the cluster if it has no timeline.
   */
  #pull(watcher: Watcher, id: string): Messages {
    let knownId: string | undefined
    // The change log publishes a new timeline only after a whole batch of commands, so its
    // `timelineId` may still be older than `id`. Use `id` until `timelineId` differs from the value
    // that it has here.
    const formerId = this.#changes.timelineId
    const next = Effect.suspend((): Messages => {
      if (this.#defect !== undefined) return Effect.failCause(this.#defect)
      if (watcher.isEnded) return Cause.done()
      if (this.#room.isFull) {
        this.#ready.add(watcher)
        this.#run()
        return waiting()
      }
      const { revision } = watcher
      const message = this.#next(watcher)
      const { timelineId } = this.#changes
      const presentId = timelineId === undefined || timelineId === formerId ? id : timelineId
      const isKnown = presentId === knownId || watcher.isEnded
      if (isKnown && message === undefined) return waiting()
      this.#room.sent()
      if (isKnown && message !== undefined) return Effect.succeed([message])
      // Send `Started` first, and again when a new timeline begins, because the client's positions
      // contain the id of the timeline.
      knownId = presentId
      const started = WatchMessages.event("Started", revision, presentId)
      return Effect.succeed(message === undefined ? [started] : [started, message])
    })
    const waiting = (): Messages => {
      // Set `wake` at once, and record in `isWoken` that it was called. The fiber can yield before
      // the callback below runs, and a wake-up in between would otherwise be lost.
      let isWoken: boolean = false
      let resume: ((next: Messages) => void) | undefined = undefined
      watcher.wake = () => {
        watcher.wake = undefined
        isWoken = true
        resume?.(next)
      }
      return Effect.callback((given) => {
        if (isWoken) return given(next)
        resume = given
        return Effect.sync(() => void (watcher.wake = undefined))
      })
    }
    return next
  }

  /**
   * Returns the next message of a watcher. If there is none yet, makes sure that a scan looks for
   * more changes, and returns `undefined`.
   */
  #next(watcher: Watcher): Uint8Array | undefined {
    if (this.#restored.has(watcher)) this.#resume(watcher)
    const scan = this.#scanOf(watcher)
    const watchers = this.#watchers.size
    const taken = this.#messages.take(watcher, this.#searchedTo(watcher, scan), {
      bytesMax: this.#limits.messageBytes(watchers),
      isShared: watchers > 1
    })
    if (taken === "Compacted") return this.#end(watcher)
    if (taken !== undefined) {
      // When changes are sent, a pending progress event is normally dropped. A watcher in a group
      // still needs that event, because these changes can be older than the revision that the group
      // must report.
      if (watcher.group === undefined) watcher.isProgressDue = false
      return taken
    }
    if (scan === undefined) return this.#search(watcher)
    if (watcher.found.first !== undefined) scan.await(watcher)
    else if (watcher.isProgressDue && scan === this.#live) return this.#progressOf(watcher, scan.revision)
    return undefined
  }

  /** Ends a watch whose changes are compacted. */
  #end(watcher: Watcher): Uint8Array {
    this.#remove(watcher)
    watcher.isEnded = true
    return WatchMessages.event("Compacted", Math.max(this.#changes.compactedRevision, watcher.lostRevision))
  }

  #progressOf(watcher: Watcher, revision: LogIndex): Uint8Array | undefined {
    watcher.isProgressDue = false
    // Never report an older revision than the client has. The client may be ahead of this server.
    if (revision <= watcher.revision) return undefined
    watcher.revision = revision
    return WatchMessages.event("Progress", revision)
  }

  // ---- scans

  #scanOf(watcher: Watcher): WatchScan | undefined {
    if (this.#live.has(watcher)) return this.#live
    return this.#catchUp?.has(watcher) === true ? this.#catchUp : undefined
  }

  #searchedTo({ next }: Watcher, scan: WatchScan | undefined): number {
    return Math.max(next, scan?.next ?? 0)
  }

  /**
   * Sets the position at which the search for a watcher's changes begins. Sets it to -1 if changes
   * that the watcher needs are gone. The log has only the changes after `lostRevision`.
   */
  #place(watcher: Watcher, lostRevision = this.#changes.compactedRevision): void {
    const changes = this.#changes
    const { compactedRevision, revision } = changes
    const next = changes.positionAfter(watcher.revision)
    const before = changes.at(next - 1)?.revision
    const after = changes.at(next)?.revision
    const isUnknown = watcher.origin === "unknown"
      && isSkipped(watcher.revision, before ?? compactedRevision, after ?? revision)
    const isLost = watcher.origin === "elsewhere" || isUnknown || watcher.revision < lostRevision
    watcher.next = isLost ? -1 : next
  }

  /**
   * Adds a watcher that has nothing left to deliver to a scan, or queues it for the next one.
   * Returns the event `Compacted` if the changes that it needs are gone.
   */
  #search(watcher: Watcher): Uint8Array | undefined {
    const { endPosition, readable } = this.#changes
    const isCompacted = watcher.next < readable.firstPosition && watcher.revision < readable.lostRevision
    if (watcher.next === -1 || isCompacted) return this.#end(watcher)
    if (this.#joining.has(watcher)) return undefined
    if (this.#live.size === 0) this.#live.advance(endPosition, 0, 0)
    const scan = [this.#live, this.#catchUp].find((scan) => scan !== undefined && watcher.next >= scan.next)
    if (scan === undefined) this.#waiting.add(watcher)
    else scan.add(watcher)
    this.#run()
    return undefined
  }

  readonly onChanged = (isRestored: boolean): void => {
    if (this.#watchers.size === 0) return
    if (isRestored) this.#onRestored()
    if (this.#changes.timelineId !== this.#timelineId) {
      for (const watcher of this.#watchers) {
        this.#ready.add(watcher)
      }
    }
    this.#timelineId = this.#changes.timelineId
    // Advance the live scan now. A compaction may follow this call, and compacted changes stay
    // readable only for a short while.
    const { endPosition, readable } = this.#changes
    if (this.#live.next >= readable.firstPosition) this.#look(this.#live, endPosition)
    this.#run()
  }

  #look(scan: WatchScan, end: number): void {
    scan.advance(end, this.#limits.steps, this.#limits.runs(this.#watchers.size))
  }

  /**
   * A restore has changed all positions in the change log. The next slices find each watcher's new
   * position.
   */
  #onRestored(): void {
    // Finish the previous restore first. Its remaining watchers need the scans in `#former`, which
    // are replaced below.
    for (const watcher of this.#restored) this.#resume(watcher)
    this.#former = this.#catchUp === undefined ? [this.#live] : [this.#live, this.#catchUp]
    this.#restored = new Set(this.#watchers)
    this.#live = new WatchScan(this.#changes, this.#changes.endPosition)
    this.#catchUp = undefined
    this.#joining = new Set()
    this.#waiting = new Set()
  }

  /** After a restore, finds a watcher's new position from the last revision that it has seen. */
  #resume(watcher: Watcher): void {
    this.#restored.delete(watcher)
    const scan = this.#former.find((former) => former.has(watcher))
    if (scan !== undefined && watcher.found.first === undefined && watcher.revision < scan.revision) {
      watcher.revision = scan.revision
      // The former scan had reached this revision, but the client has not been told yet.
      watcher.isProgressDue = true
    }
    watcher.onRestored()
    this.#place(watcher, this.#changes.readable.lostRevision)
    if (watcher.wake === undefined) return
    if (watcher.next === -1) this.#ready.add(watcher)
    else this.#waiting.add(watcher)
  }

  /** Finds the positions of some watchers after a restore. Returns true if there are more. */
  #resumeSome(): boolean {
    let left = Math.ceil(this.#limits.steps / joinSteps)
    for (const watcher of this.#restored) {
      if (left-- === 0) return true
      this.#resume(watcher)
    }
    this.#former = []
    return false
  }

  #run(): void {
    if (this.#isRunning || this.#watchers.size === 0) return
    this.#isRunning = true
    const slices = Effect.andThen(Effect.yieldNow, inSlices(() => this.#isRunning = this.#slice()))
    Effect.runForkWith(this.#context)(Effect.catchCause(slices, (cause) => Effect.sync(() => this.#fail(cause))))
  }

  #fail(defect: Cause.Cause<never>): void {
    this.#defect = defect
    for (const watcher of this.#watchers) watcher.wake?.()
  }

  /** Does one slice of work. Returns true if work remains. */
  #slice(): boolean {
    if (this.#resumeSome()) return true
    this.#advance(this.#live, this.#changes.endPosition)
    if (this.#waiting.size > 0 && this.#catchUp === undefined) this.#startCatchUp()
    if (this.#catchUp !== undefined) this.#advanceCatchUp(this.#catchUp)
    if (this.#live.next === this.#changes.endPosition) this.#announce()
    this.#room.beginSlice()
    while (!this.#room.isFull && this.#ready.first !== undefined) {
      const watcher = this.#ready.first
      this.#ready.delete(watcher)
      watcher.wake?.()
    }
    return this.#ready.size > 0 || this.#waiting.size > 0 || this.#catchUp !== undefined
      || this.#live.next < this.#changes.endPosition
  }

  #advance(scan: WatchScan, end: number): void {
    for (const watcher of scan.takeOutdated()) this.#ready.add(watcher)
    this.#look(scan, end)
    for (const watcher of scan.takeFound()) {
      const isReady = watcher.next === -1 || this.#messages.canTake(watcher, this.#searchedTo(watcher, scan))
      if (isReady) this.#ready.add(watcher)
      else scan.await(watcher)
    }
  }

  #startCatchUp(): void {
    let next = Infinity
    for (const watcher of this.#waiting) next = Math.min(next, watcher.next)
    this.#catchUp = new WatchScan(this.#changes, next)
    this.#joining = this.#waiting
    this.#waiting = new Set()
  }

  /**
   * Adds one slice's worth of the watchers in `#joining` to `scan`. Returns true if more remain.
   */
  #join(scan: WatchScan): boolean {
    let left = Math.ceil(this.#limits.steps / joinSteps)
    for (const watcher of this.#joining) {
      if (left-- === 0) return true
      this.#joining.delete(watcher)
      scan.add(watcher)
    }
    return false
  }

  #advanceCatchUp(scan: WatchScan): void {
    if (this.#join(scan)) return
    this.#advance(scan, this.#live.next)
    if (scan.next < this.#live.next && scan.size > 0) return
    this.#catchUp = undefined
    // The catch-up scan has reached the live one, so merge them. Move the smaller group, because
    // the catch-up scan can be the larger: after a restore it has all watchers.
    const [smaller, larger] = scan.size > this.#live.size ? [this.#live, scan] : [scan, this.#live]
    for (const watcher of smaller) {
      smaller.delete(watcher)
      larger.add(watcher)
    }
    this.#live = larger
  }

  /** Sends a progress event with the latest revision to idle watchers, if one is due. */
  #announce(): void {
    const due = this.#progress.takeDue()
    if (due === undefined) return
    for (const watcher of this.#live) {
      if (watcher.revision > due) continue
      this.#tellProgress(watcher)
    }
  }
}
