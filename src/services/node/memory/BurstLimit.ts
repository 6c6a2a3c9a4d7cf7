/**
 * Limits how many of the machines' commands may wait at once. A short command can add far more heap
 * than its size, and the leader can't take it back once it is in the log.
 *
 * The first commands of a burst are assumed to add `bytesPerCommand` each. Once they are applied,
 * the heap shows how much they can have added at most, and the limit rises accordingly.
 */
import * as Latch from "effect/Latch"
import type { Heap } from "./Heap.ts"
import { bytesPerCommand } from "./HiddenGrowth.ts"
import type { Gauge } from "./MemoryPlan.ts"

/** What the waiting commands are expected to add may take this share of the free memory. */
const waitingGrowthShare = 1 / 4

/**
 * A limit that the commands haven't needed for this long falls again, because the next burst may
 * have other commands.
 */
const periodMs = 5000

/**
 * A burst is assumed to have added at least this share of the heap, because the program may have
 * freed memory meanwhile. The limit therefore rises in several steps.
 */
const growthShareMin = 1 / 16

/**
 * This share of the heap always counts as free. A full server would otherwise take the commands
 * that free its memory one by one.
 */
const freeShareMin = 1 / 16

interface Burst {
  /** The lowest live heap since the burst began. */
  live: number
  /** The number of applied commands at its start, and the heap that each was assumed to add. */
  readonly commands: number
  readonly each: number
}

interface Parts {
  readonly heap: Heap
  readonly gauge: () => Gauge
  /** Returns the free memory at the latest measurement. */
  readonly free: () => number
  /** Returns the number of commands that the machines have applied. */
  readonly applied: () => number
  /** Returns the heap that recent commands have added on average (`WaitingGrowth.ts`). */
  readonly measured: () => number
  /** Returns true for a command of those machines. */
  readonly covers: (command: Uint8Array) => boolean
}

export class BurstLimit {
  readonly covers: Parts["covers"]
  /** Opens whenever a waiting command ends. */
  readonly changed: Latch.Latch = Latch.makeUnsafe()
  readonly #parts: Parts
  /** The heap that each waiting command is assumed to add. */
  #each = bytesPerCommand
  /** The heap that the waiting commands may add together. */
  #room = 0
  #waiting = 0
  #burst: Burst | undefined
  /** The number of applied commands at the latest estimate. */
  #estimatedAt = 0
  #period = { endMs: 0, waitingMax: 0, hasReachedLimit: false }

  constructor(parts: Parts) {
    this.#parts = parts
    this.covers = parts.covers
    this.#findRoom(0)
  }

  /** `unmeasured` is the growth of the heap since the latest collection. */
  #findRoom(unmeasured: number): void {
    const { free, heap } = this.#parts
    this.#room = waitingGrowthShare * Math.max(freeShareMin * heap.max.heap, free() - unmeasured)
  }

  /** Returns true if `count` more commands may wait. One command may always wait alone. */
  fits(count: number): boolean {
    return (this.#waiting + count - 1) * Math.max(this.#each, this.#parts.measured()) <= this.#room
  }

  /** Like `fits(1)`, but raises the limit if the burst's applied commands have added little. */
  admits(): boolean {
    if (this.fits(1)) return true
    const { applied, gauge, heap } = this.#parts
    const { live, max } = gauge()
    const commands = applied()
    // A switch of versions begins a new count of commands.
    if (this.#burst === undefined || commands < this.#burst.commands) this.#burst = { live, commands, each: this.#each }
    const burst = this.#burst
    if (commands > burst.commands && commands !== this.#estimatedAt) {
      this.#estimatedAt = commands
      burst.live = Math.min(burst.live, live)
      // Count garbage too, because the next collection may come too late.
      const used = heap.used().heap
      this.#findRoom(used - live)
      const grown = Math.max(growthShareMin * max, used + heap.young() - burst.live)
      this.#each = Math.min(burst.each, grown / (commands - burst.commands))
    }
    this.#period.hasReachedLimit = true
    return this.fits(1)
  }

  /** Counts an accepted command, until the returned function is called. */
  reserve(command: Uint8Array): (() => void) | undefined {
    if (!this.covers(command)) return undefined
    this.#period.waitingMax = Math.max(this.#period.waitingMax, ++this.#waiting)
    return this.#release
  }

  readonly #release = (): void => {
    this.#waiting--
    this.changed.openUnsafe()
  }

  /**
   * Takes a new measurement of the heap, whose present use is `used`. At the end of a period,
   * lowers the limit to twice the most commands that have waited in it.
   */
  measure(nowMs: number, used: number): void {
    this.#findRoom(this.#burst === undefined ? 0 : used - this.#parts.gauge().live)
    const { endMs, hasReachedLimit, waitingMax } = this.#period
    if (nowMs < endMs) return
    this.#period = { endMs: nowMs + periodMs, waitingMax: this.#waiting, hasReachedLimit: false }
    if (!hasReachedLimit) this.#burst = undefined
    const each = waitingMax === 0 ? Infinity : this.#room / (2 * waitingMax)
    this.#each = Math.min(bytesPerCommand, Math.max(this.#each, each))
  }
}
