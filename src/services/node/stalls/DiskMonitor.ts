/** Reports a hung disk, and makes a leader with a slow disk hand over (rule L13). */
import * as Effect from "effect/Effect"
import * as DiskWaits from "../../../domain/DiskWaits.ts"
import { isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import * as Transfer from "../../../domain/Transfer.ts"

/**
 * The pause between a server's handovers doubles within these limits. If the leader's own work
 * slows each disk, leadership would otherwise go round for ever.
 */
const pauseMsMin = 10_000
const pauseMsMax = 3_600_000

interface Parts {
  /** Returns the start time of the current write, and Infinity between writes. */
  readonly writingSinceMs: () => number
  readonly hasRoom: () => boolean
  readonly handOver: Effect.Effect<void>
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

export class DiskMonitor {
  readonly #parts: Parts
  #observedMs = -Infinity
  /** The end of the latest pause of this process, in which a write may have ended unnoticed. */
  #resumedMs = -Infinity
  #loggedMs = 0
  #handedOverMs = -Infinity
  #pauseMs = pauseMsMin

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Returns the duration of a write that hangs. A wait for room has its own reports. */
  hungMs(state: NodeState, nowMs: number): number | undefined {
    const ms = nowMs - Math.max(this.#parts.writingSinceMs(), this.#resumedMs)
    return ms >= DiskWaits.stalledAfterMs(state) && this.#parts.hasRoom() ? Math.round(ms) : undefined
  }

  /** Call it after each turn. */
  observe(state: NodeState, nowMs: number): void {
    // Heartbeats and election timeouts cause turns more often than this.
    if (nowMs - this.#observedMs > DiskWaits.stalledAfterMs(state) / 2) this.#resumedMs = nowMs
    this.#observedMs = nowMs
    this.#logHang(state, nowMs)
    if (isLeader(state) && DiskWaits.delaysCommits(state)) this.#handOver(state, nowMs)
  }

  /** Logs a hang when it begins, and again whenever its duration has doubled. */
  #logHang(state: NodeState, nowMs: number): void {
    const ms = this.hungMs(state, nowMs)
    if (ms === undefined) this.#loggedMs = 0
    if (ms === undefined || ms < 2 * this.#loggedMs) return
    this.#loggedMs = ms
    const text =
      "the disk has not finished a write, so this server stores no entries: check the disk, or replace the server"
    this.#parts.run(Effect.annotateLogs(Effect.logWarning(text), { node: state.id, ms }))
  }

  #handOver(state: LeaderState, nowMs: number): void {
    const elapsedMs = nowMs - this.#handedOverMs
    if (elapsedMs < this.#pauseMs || !Transfer.isPossible(state, undefined, nowMs)) return
    const isRepeated = elapsedMs < 4 * this.#pauseMs
    this.#pauseMs = isRepeated ? Math.min(2 * this.#pauseMs, pauseMsMax) : pauseMsMin
    this.#handedOverMs = nowMs
    const text = "the disk keeps commits waiting, so this leader hands over to a faster server: check the disk"
    const logged = Effect.annotateLogs(Effect.logWarning(text), { node: state.id })
    this.#parts.run(Effect.andThen(logged, this.#parts.handOver))
  }
}
