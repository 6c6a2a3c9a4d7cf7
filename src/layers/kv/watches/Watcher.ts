/**
 * The state of one watch. It contains no changes, only their positions in the change log. So a slow
 * reader costs little memory, and a reader that falls too far behind finds that its changes have
 * been compacted.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Timeline, WatchRequest } from "../full-path/Messages.ts"
import type { KeySet } from "../rights/KeySet.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey, KeyChange } from "../store/ChangeLog.ts"
import { isLost } from "../store/Timeline.ts"
import { type WatchedKeys, watchedKeys } from "./WatchIndex.ts"
import { WatchPositions } from "./WatchPositions.ts"

/**
 * The id of this server's cluster, and the cluster's timeline if it has one yet. A cluster gets a
 * new timeline whenever it is created, restored or recovered.
 */
export interface Place {
  readonly clusterId: string
  readonly timeline?: Timeline | undefined
}

/**
 * How far a watch may start beyond this server's latest revision. A client can be ahead because it
 * learned a later revision from another server. If it is further ahead than this, the server ends
 * the watch, and the client reads the keys again.
 */
const aheadMax = 1_000_000

/**
 * Returns true if `from` is so far ahead of this server that it can't belong to this timeline. That
 * happens when a new cluster, with low revisions, replaces a restored one. Without this check, the
 * watch would wait forever.
 */
const isAhead = (timeline: Timeline | undefined, from: LogIndex, latest: LogIndex): boolean => {
  const reached = Math.max(latest, timeline?.revision ?? 0)
  return timeline !== undefined && reached > 0 && from - reached > aheadMax
}

/**
 * Decides whether the revision `from` of a request belongs to this server's timeline (see
 * `Watcher.origin`). Clients send the id of their timeline in the field `clusterId`. Clients of
 * Titan 0.1.0 send the id of the cluster there, and a request that names only a revision has no id.
 */
const watchOrigin = ({ clusterId, from }: WatchRequest, latest: LogIndex, place: Place): Watcher["origin"] => {
  const { timeline } = place
  if (from === undefined || (timeline !== undefined && clusterId === timeline.id)) return "here"
  if (clusterId !== undefined && clusterId !== place.clusterId) return "elsewhere"
  if (isAhead(timeline, from, latest)) return "elsewhere"
  // The client has seen the revisions before `from`. If those were lost in a restore or a recovery,
  // its position is from another timeline.
  if (isLost(timeline, from - 1) && isLost(timeline, from)) return "elsewhere"
  if (timeline !== undefined && timeline.revision > 0 && from >= timeline.revision) return "here"
  return clusterId === undefined ? "unknown" : "here"
}

/** Describes a run of consecutive changes that is delivered to the client. */
export interface Delivered {
  readonly count: number
  /** The last revision that these changes complete, or 0 if they complete none. */
  readonly revision: LogIndex
  /** The number of these changes that belong to the next revision, which is still incomplete. */
  readonly ahead: number
}

/** The values that a watch receives with each change. `hasPrevious` adds the key's former state. */
export interface Form {
  readonly hasPrevious: boolean
  /** The watch receives values only for keys with these prefixes, or for all if `undefined`. */
  readonly valuesOf: ReadonlyArray<ByteKey> | undefined
}

export class Watcher implements Form {
  /** The watched keys that the client may see. */
  readonly parts: ReadonlyArray<WatchedKeys>
  readonly hasPrevious: boolean
  readonly valuesOf: Form["valuesOf"]
  /**
   * Says whether the first requested revision belongs to this server's timeline ("here") or to
   * another one ("elsewhere"). It is "unknown" if the client sent no id and the number alone
   * doesn't tell. The revision may then be one that a restore or a recovery has lost.
   */
  readonly origin: "here" | "elsewhere" | "unknown"
  /**
   * If `origin` is "elsewhere", the revision just before this timeline began, which the event
   * `Compacted` reports. Otherwise 0.
   */
  readonly lostRevision: LogIndex
  readonly #only: WatchRequest["only"]
  /** The positions of the changes that a scan has found, and that are not delivered yet. */
  readonly found = new WatchPositions()
  /**
   * The position at which the search for changes continues, or -1 if changes that the client needs
   * are gone.
   */
  next = 0
  /** The client has all the changes that it needs up to and including this revision. */
  revision: LogIndex
  /**
   * The number of changes that the client has already received from a partly delivered revision,
   * which is the next one after `revision`.
   */
  #deliveredAhead = 0
  /**
   * After the store has loaded a snapshot (`onRestored`), the scan finds the changes that
   * `#deliveredAhead` counts a second time. This is the number of them that remain to be skipped.
   */
  #repeated = 0
  isProgressDue = false
  /**
   * The id of the watch's group, if it has one. One progress request covers all watches of a group.
   */
  readonly group: string | undefined
  isEnded = false
  /** Resumes the reader, if it is waiting. */
  wake: (() => void) | undefined

  /** `latest` is the last revision of the store. */
  constructor(request: WatchRequest, latest: LogIndex, place: Place, group?: string, visible?: KeySet) {
    this.group = group
    this.parts = watchedKeys(request.keys, visible)
    this.hasPrevious = request.previous === true
    this.valuesOf = request.valuesOf?.map(ByteKeys.ofBytes)
    this.origin = watchOrigin(request, latest, place)
    this.lostRevision = this.origin === "elsewhere" ? Math.max(0, (place.timeline?.revision ?? 0) - 1) : 0
    this.#only = request.only
    this.revision = request.from === undefined ? latest : Math.max(request.from, 1) - 1
  }

  /** Returns true if the client wants a change of one of its keys. */
  wants({ current, revision }: KeyChange): boolean {
    if (revision <= this.revision) return false
    return this.#only === undefined || this.#only === (current === undefined ? "delete" : "put")
  }

  /**
   * Returns true if the next change must be skipped, because the client already got it before the
   * store loaded a snapshot. Call it only once for each change, because it counts `#repeated` down.
   */
  isRepeated(): boolean {
    if (this.#repeated === 0) return false
    this.#repeated--
    return true
  }

  /** Called when the client gets some changes. */
  onDelivered({ ahead, revision }: Delivered): void {
    this.#deliveredAhead = revision === 0 ? this.#deliveredAhead + ahead : ahead
    if (revision > 0) this.revision = revision
  }

  /** Called after the store has loaded a snapshot, which renumbers the change log's positions. */
  onRestored(): void {
    this.found.clear()
    this.#repeated = this.#deliveredAhead
  }
}
