/** Reports a hung disk. */
import * as Effect from "effect/Effect"
import * as DiskWaits from "../../../domain/DiskWaits.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Status } from "../../status/NodeStatus.ts"

interface Parts {
  /** Returns the start time of the current write, and Infinity between writes. */
  readonly writingSinceMs: () => number
  readonly hasRoom: () => boolean
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

export class DiskMonitor {
  readonly #parts: Parts
  #observedMs = -Infinity
  /**
   * The time at which this process last resumed after a pause. A write's duration counts only from
   * then, because the write may have ended unnoticed during the pause.
   */
  #resumedMs = -Infinity
  #loggedMs = 0

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Returns how long the current write has taken so far, and 0 between writes. */
  writingMs(nowMs: number): number {
    return Math.max(0, nowMs - Math.max(this.#parts.writingSinceMs(), this.#resumedMs))
  }

  /**
   * Returns the duration of a write that hangs, or `undefined`. A write that waits for disk space
   * doesn't count, because a full disk is reported separately.
   */
  hungMs(state: NodeState, nowMs: number): number | undefined {
    const ms = this.writingMs(nowMs)
    return ms >= DiskWaits.stalledAfterMs(state) && this.#parts.hasRoom() ? Math.round(ms) : undefined
  }

  report(state: NodeState, nowMs: number): Pick<Status, "diskHungMs"> {
    return { diskHungMs: this.hungMs(state, nowMs) }
  }

  /** Detects pauses of the process, and logs a hang. Call it after each turn of the node's loop. */
  observe(state: NodeState, nowMs: number): void {
    // Heartbeats and election timeouts cause turns more often than this, so a longer gap means that
    // the process was paused.
    if (nowMs - this.#observedMs > DiskWaits.stalledAfterMs(state) / 2) this.#resumedMs = nowMs
    this.#observedMs = nowMs
    this.#logHang(state, nowMs)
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
}
