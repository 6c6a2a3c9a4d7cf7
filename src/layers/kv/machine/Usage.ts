/**
 * Tells operators how full the store of this server is, and the leader which commands to refuse.
 */
import type { Demand } from "../../../services/machine/interface/DiskUse.ts"
import type { Limit } from "../../../services/status/LimitAdvice.ts"
import { allFlows, allQueues } from "../ReservedPrefixes.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import { grantBytes } from "../store/Grants.ts"
import { historyShareMin, type LocalStore } from "../store/LocalStore.ts"
import { estimate, type ExtensionGrowth, flatten } from "./Growth.ts"
import * as Reserves from "./Reserves.ts"

/** Any lease may belong to a worker, so it counts like a worker's key. */
const asWorkerKey = { key: `${allQueues}/workers/`, before: 0, after: grantBytes }

/** The share of a large store that the keys of workers may always use. */
const workerShare = 1 / 64

export class Usage {
  readonly #store: Pick<LocalStore, "historyBytesMax" | "state">
  readonly #bytesMax: number
  readonly #extension: ExtensionGrowth
  /** The size at which the last command was refused. */
  #refusedAt = Infinity

  constructor(store: Pick<LocalStore, "historyBytesMax" | "state">, bytesMax: number, extension: ExtensionGrowth) {
    this.#extension = extension
    this.#store = store
    this.#bytesMax = bytesMax
  }

  /** Returns true if the store has no room for `command`, which `grows` it or not. */
  isFullFor(command: Uint8Array, grows: (command: Uint8Array) => boolean): boolean {
    const { bytes } = this.#store.state
    if (bytes + command.length <= this.#bytesMax || !grows(command) || this.#fitsReserves(command)) return false
    this.#refusedAt = bytes
    return true
  }

  /** A full disk treats a command as a store would that has just reached its limit. */
  demandOf(command: Uint8Array, grows: (command: Uint8Array) => boolean): Demand {
    if (!grows(command)) return "None"
    return this.#fitsReserves(command, this.#store.state.bytes) ? "Reserve" : "Growth"
  }

  /** Returns true if a command changes only queues, and fits into their reserves. */
  #fitsReserves(command: Uint8Array, max = this.#bytesMax): boolean {
    const { state } = this.#store
    if (state.keys.count(allQueues, allQueues + ByteKeys.end) === 0) return false
    const { changes, isLease = false } = estimate(state, command, this.#extension)
    const each = flatten(changes)
    const isOfQueues = each.length > 0 && each.every(({ key }) => key.startsWith(allQueues) || key.startsWith(allFlows))
    const all = { used: state.bytes, max }
    const workers = {
      used: state.jobs.workerBytes + (isLease ? state.grants.size * grantBytes : 0),
      max: Math.max(Reserves.workerBytesMax, workerShare * this.#bytesMax)
    }
    return (isLease || isOfQueues) && Reserves.fits(isLease ? [asWorkerKey] : changes, () => true, all, workers)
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
