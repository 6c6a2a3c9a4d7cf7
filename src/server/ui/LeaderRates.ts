/** Measures how fast the leader commits, from its successive statuses. */
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import type { MachineRate } from "./Protocol.ts"

/** The time over which rates are averaged, in milliseconds. */
const windowMs = 3000

export interface Sample {
  readonly atMs: number
  readonly leader: ServerStatus
}

export interface Rates {
  /** Committed entries per second, or null if they are not known yet. */
  readonly writesPerSecond: number | null
  /** The mean time that the leader took to answer a command, or null if it answered none. */
  readonly commitMs: number | null
  readonly machineRates?: ReadonlyArray<MachineRate>
}

const unknown: Rates = { writesPerSecond: null, commitMs: null }

/** Returns whether both statuses are of the same server, which has led without a break. */
const isContinued = (before: ServerStatus | undefined, now: ServerStatus): boolean =>
  before?.id === now.id && before.term === now.term && before.commitIndex <= now.commitIndex

const meanMs = ({ answered: before }: ServerStatus, { answered: now }: ServerStatus): number | null =>
  before === undefined || now === undefined || now.commands <= before.commands
    ? null
    : (now.seconds - before.seconds) * 1000 / (now.commands - before.commands)

const machineRates = (before: ServerStatus, now: ServerStatus, ms: number): ReadonlyArray<MachineRate> =>
  (now.ownMachines ?? []).flatMap(({ entries, machine }) => {
    const earlier = before.ownMachines?.find((one) => one.machine === machine)
    return earlier === undefined ? [] : [{ machine, writesPerSecond: (entries - earlier.entries) * 1000 / ms }]
  })

export class LeaderRates {
  #samples: ReadonlyArray<Sample> = []

  /**
   * Adds the latest status of the leader, and returns the current rates. Without a leader, `latest`
   * is `undefined`.
   */
  measure(latest: Sample | undefined): Rates {
    const last = this.#samples.at(-1)
    if (latest === undefined || !isContinued(last?.leader, latest.leader)) this.#samples = []
    if (latest === undefined) return unknown
    if (latest.atMs !== last?.atMs) {
      this.#samples = [...this.#samples.filter(({ atMs }) => latest.atMs - atMs <= windowMs), latest]
    }
    const [first = latest] = this.#samples
    const ms = latest.atMs - first.atMs
    if (ms <= 0) return unknown
    return {
      writesPerSecond: (latest.leader.commitIndex - first.leader.commitIndex) * 1000 / ms,
      commitMs: meanMs(first.leader, latest.leader),
      machineRates: machineRates(first.leader, latest.leader, ms)
    }
  }
}
