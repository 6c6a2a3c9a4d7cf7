/**
 * Reports to operators how full this server's store is, and tells the leader which commands to
 * refuse for lack of room.
 */
import type { Demand } from "../../../services/machine/interface/DiskUse.ts"
import type { Limit, LimitPart } from "../../../services/status/Limit.ts"
import { allFlows, allQueues } from "../ReservedPrefixes.ts"
import { thingOf } from "../rights/Parts.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import { grantBytes } from "../store/Grants.ts"
import { historyShareMin, type LocalStore } from "../store/LocalStore.ts"
import * as CoordinationRoom from "./CoordinationRoom.ts"
import { estimate, type ExtensionGrowth, flatten } from "./Growth.ts"
import * as Reserves from "./Reserves.ts"

/**
 * Stands in for a lease when `Reserves.fits` checks a command that grants one. Any lease may belong
 * to a queue worker, so a lease may use the room that is reserved for the keys of workers. It
 * therefore counts as a worker's key with the size of a lease.
 */
const asWorkerKey = { key: `${allQueues}/workers/`, before: 0, after: grantBytes }

/**
 * The share of the store's limit that the keys of queue workers may always use. They get at least
 * `Reserves.workerBytesMax`.
 */
const workerShare = 1 / 64

export class Usage {
  readonly #store: Pick<LocalStore, "historyBytesMax" | "state">
  readonly #bytesMax: number
  readonly #extension: ExtensionGrowth
  /**
   * The size of the store when a command was last refused. `limits` resets it to `Infinity` once
   * the store is smaller.
   */
  #refusedAt = Infinity

  constructor(store: Pick<LocalStore, "historyBytesMax" | "state">, bytesMax: number, extension: ExtensionGrowth) {
    this.#extension = extension
    this.#store = store
    this.#bytesMax = bytesMax
  }

  /**
   * Returns true if the store has no room for `command`. `grows` tells whether a command can add
   * data; one that can't always has room.
   */
  isFullFor(command: Uint8Array, grows: (command: Uint8Array) => boolean): boolean {
    const { bytes } = this.#store.state
    if (bytes + command.length <= this.#bytesMax || !grows(command) || this.#fitsReserves(command)) return false
    const need = this.#coordination(command, this.#bytesMax)
    const sharedMax = this.#bytesMax * (1 + CoordinationRoom.sharedShare)
    if (need !== undefined && (need.hasOwnRoom || bytes + need.bytes <= sharedMax)) return false
    this.#refusedAt = bytes
    return true
  }

  /**
   * Decides how a command is treated when the disk is full: it needs no room ("None"), may use the
   * space reserved for finishing jobs ("Reserve"), or is ordinary growth ("Growth"). To tell the
   * last two apart, this applies the rules of `Reserves.ts` as if the store's present size were its
   * limit.
   */
  demandOf(command: Uint8Array, grows: (command: Uint8Array) => boolean): Demand {
    if (!grows(command)) return "None"
    return this.#fitsReserves(command, this.#store.state.bytes) ? "Reserve" : "Growth"
  }

  /**
   * Like `demandOf`, but for when the heap is full. `bytesMax` is the heap memory that the states
   * of all machines may take together.
   */
  demandInHeap(command: Uint8Array, grows: (command: Uint8Array) => boolean, bytesMax: number): Demand {
    const need = this.#coordination(command, bytesMax)
    if (need !== undefined) {
      // For leases, locks and other coordination data, compare their bytes in the store with their
      // share of `bytesMax`, and answer "None" if they fit. "Reserve" would not guarantee them
      // room: the heap is only measured from time to time, so other data may already have used up
      // the heap's reserve.
      const sharedBytes = CoordinationRoom.bytesIn(this.#store.state) + need.bytes
      return need.hasOwnRoom || sharedBytes <= CoordinationRoom.sharedShare * bytesMax ? "None" : "Reserve"
    }
    const demand = this.demandOf(command, grows)
    // Check the command against only the room that is reserved for the keys of queue workers (and
    // for moving delayed jobs), so that workers can join a queue however full the heap is.
    return demand === "Reserve" && this.#fitsReserves(command, 0) ? "None" : demand
  }

  #coordination(command: Uint8Array, bytesMax: number): CoordinationRoom.Need | undefined {
    const { state } = this.#store
    return CoordinationRoom.needOf(state, estimate(state, command, this.#extension), bytesMax)
  }

  /** Returns the largest parts of the store, under the names that an operator uses in quotas. */
  readonly parts = (): ReadonlyArray<LimitPart> =>
    this.#store.state.areas.largest(3).map(([area, bytes]) => {
      const prefix = ByteKeys.toText(area) ?? area
      return { name: area === "" ? "plain keys" : thingOf(prefix) ?? prefix, bytes }
    })

  /**
   * Returns true if a command grants a lease or changes only the keys of queues, and fits into the
   * limit `max` plus the extra room that `Reserves.ts` allows it.
   */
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
   * Returns the usage of the store's limits. After a command was refused, the limit is reported as
   * reached until the store has become smaller. At other times, history that would be compacted to
   * make room for keys is not counted as used.
   */
  readonly limits = (): ReadonlyArray<Limit> => {
    const { historyBytesMax, state: { bytes, history } } = this.#store
    const free = Math.max(0, history.bytes - this.#bytesMax * historyShareMin)
    if (bytes < this.#refusedAt) this.#refusedAt = Infinity
    const name = "store-bytes"
    const max = this.#bytesMax
    return [
      this.#refusedAt === Infinity
        ? { name, used: Math.round(bytes - free), max, ...(2 * bytes > max && { parts: this.parts() }) }
        : { name, used: bytes, max, isReached: true, parts: this.parts() },
      { name: "history-bytes", used: history.bytes, max: historyBytesMax }
    ]
  }
}
