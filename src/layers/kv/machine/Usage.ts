/**
 * Tells operators how full the store of this server is, and the leader which commands to refuse.
 */
import type { Limit } from "../../../services/status/LimitAdvice.ts"
import { historyShareMin, type LocalStore } from "../store/LocalStore.ts"

export class Usage {
  readonly #store: Pick<LocalStore, "historyBytesMax" | "state">
  readonly #bytesMax: number
  /** The size at which the last command was refused. */
  #refusedAt = Infinity

  constructor(store: Pick<LocalStore, "historyBytesMax" | "state">, bytesMax: number) {
    this.#store = store
    this.#bytesMax = bytesMax
  }

  /** Returns true if the store has no room for `command`, which `grows` it or not. */
  isFullFor(command: Uint8Array, grows: (command: Uint8Array) => boolean): boolean {
    const { bytes } = this.#store.state
    if (bytes + command.length <= this.#bytesMax || !grows(command)) return false
    this.#refusedAt = bytes
    return true
  }

  /**
   * The store counts as full from the first refusal until it has become smaller. Before, history
   * that gives way to keys counts as free.
   */
  readonly limits = (): ReadonlyArray<Limit> => {
    const { historyBytesMax, state: { bytes, history } } = this.#store
    const free = Math.max(0, history.bytes - this.#bytesMax * historyShareMin)
    if (bytes < this.#refusedAt) this.#refusedAt = Infinity
    const name = "store-bytes"
    const max = this.#bytesMax
    return [
      this.#refusedAt === Infinity
        ? { name, used: Math.round(bytes - free), max }
        : { name, used: bytes, max, isReached: true },
      { name: "history-bytes", used: history.bytes, max: historyBytesMax }
    ]
  }
}
