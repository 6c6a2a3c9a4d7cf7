/**
 * Decides when `CopyWork` may hide so much growth that the next snapshot would not fit. A garbage
 * collection can't tell the work's copy from the objects that commands have added meanwhile, and
 * the gauges count both as the copy. So this module limits the growth by the applied commands.
 */
import type { MemoryUser } from "../../machine/interface/MemoryUse.ts"
import { fullShare, type Gauge } from "./MemoryPlan.ts"

/** The most heap that a short command is assumed to add. */
export const bytesPerCommand = 1 << 20

/** The most heap that each byte of a command is assumed to add, if the state stores that byte. */
const bytesPerByte = 16

type Gauges = Readonly<Record<"heap" | "process", Gauge>>

export class HiddenGrowth {
  readonly #users: ReadonlyArray<MemoryUser>
  #before = { commands: 0, bytes: 0 }
  /** The live heap at the latest alarm, and the size of the commands that had raised it. */
  #alarm = { live: -Infinity, bytes: 0 }

  constructor(users: ReadonlyArray<MemoryUser>) {
    this.#users = users
    this.reset()
  }

  /** Counts only machines that a snapshot copies. For others, `CopyWork` stops in time. */
  #applied(): { commands: number; bytes: number } {
    const sum = { commands: 0, bytes: 0 }
    for (const { applied, isCopied } of this.#users) {
      if (applied === undefined || isCopied?.() !== true) continue
      const { bytes, commands } = applied()
      sum.commands += commands
      sum.bytes += bytes
    }
    return sum
  }

  /** Call it while no work runs, so that only the commands during the next work count. */
  reset(): void {
    this.#before = this.#applied()
  }

  /**
   * Returns true if the states must be measured. `uncounted` is the heap that a collection has
   * left, and that the gauges don't count. `reserved` is the room for a snapshot of the known
   * state. `each` is the heap that a short command is assumed to add.
   */
  raisesAlarm({ heap, process }: Gauges, uncounted: number, reserved: number, each: number): boolean {
    const applied = this.#applied()
    const bytes = applied.bytes - this.#before.bytes
    // If the state has kept its size since an alarm, those commands have added little. Twice their
    // bytes are then allowed, or a large and busy machine would never be hashed.
    const isSteady = Math.abs(heap.live - this.#alarm.live) <= heap.max / 16
    const added = isSteady
      ? bytesPerByte * (bytes - 2 * this.#alarm.bytes)
      : bytesPerByte * bytes + each * (applied.commands - this.#before.commands)
    const hidden = Math.min(uncounted, added)
    // The growth counts twice, because a snapshot copies it.
    const mayFill = ({ live, max }: Gauge): boolean => live + reserved + 2 * hidden > fullShare * max
    if (hidden <= heap.max / 64 || !(mayFill(heap) || mayFill(process))) return false
    this.#alarm = { live: heap.live, bytes }
    return true
  }
}
