/** Measures how much heap the machines' recent commands have added on average. */
import type { MemoryUser } from "../../machine/interface/MemoryUse.ts"
import { bytesPerCommand } from "./HiddenGrowth.ts"
import type { Gauge } from "./MemoryPlan.ts"

/** A smaller average counts as 0, because the program's own objects may explain it. */
const bytesMin = 4096

export class CommandGrowth {
  /** The bytes that one command has added. */
  each = 0
  readonly #users: ReadonlyArray<MemoryUser>
  /** The live heap and the number of applied commands when the heap last grew by 1/16. */
  #mark: { readonly live: number; readonly commands: number } | undefined

  constructor(users: ReadonlyArray<MemoryUser>) {
    this.#users = users
  }

  /**
   * `used` is the present use of the heap. It includes garbage, but also the objects of commands
   * that were applied after the latest collection.
   */
  measure({ live, max }: Gauge, used: number): void {
    const commands = this.#users.reduce((sum, { applied }) => sum + (applied?.().commands ?? 0), 0)
    const mark = this.#mark ?? { live, commands }
    // A switch of versions begins a new count of commands.
    const count = commands - mark.commands
    const hasGrown = live - mark.live > max / 16
    this.#mark = hasGrown || count < 0 ? { live, commands } : { ...mark, live: Math.min(live, mark.live) }
    if (count <= 0) return
    // The growth may have been the program's own. So lower the estimate without waiting for a
    // collection, once the commands can't have added that much. `used` leaves out the newest
    // objects, so a quarter of the heap is added for them.
    const each = hasGrown
      ? Math.min(bytesPerCommand, (used - mark.live) / count)
      : Math.min(this.each, (used - mark.live + max / 4) / count)
    this.each = each < bytesMin ? 0 : Math.round(each)
  }
}
