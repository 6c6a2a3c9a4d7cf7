/**
 * Records what the servers of a simulated run do: the commands that they apply, and the leases that
 * they end, each on the clock of that server.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { codecs, type StoreCommand } from "../../src/layers/kv/full-path/Messages.ts"
import type { StateMachine } from "../../src/services/StateMachine.ts"
import type { Applied } from "../../src/testing/history/LogOrder.ts"

type Machine = StateMachine["Service"]

/** The length of the number in front of every command, by which the log identifies it. */
const tagBytes = 8

export const tagged = (id: number, command: Uint8Array): Uint8Array => {
  const whole = new Uint8Array(tagBytes + command.length)
  new DataView(whole.buffer).setFloat64(0, id)
  whole.set(command, tagBytes)
  return whole
}
const untagged = (command: Uint8Array): Uint8Array => command.subarray(tagBytes)
const idOf = (command: Uint8Array): number => new DataView(command.buffer, command.byteOffset).getFloat64(0)

/** One moment on the monotonic clocks of all servers, in milliseconds. */
export type Moment = ReadonlyMap<Clock.Clock, number>

const msOf = (clock: Clock.Clock): number => Number(clock.monotonicTimeNanosUnsafe()) / 1e6

/** The time at which a server proposed to end a lease, on its own clock. */
interface Expiry {
  readonly clock: Clock.Clock
  readonly atMs: number
}

export class Witness {
  readonly commands = new Map<number, StoreCommand>()
  readonly #log = new Map<number, Applied>()
  /** The leases that servers have ended, because their time was over. */
  readonly expiries = new Map<number, Expiry>()
  /** The revocations that servers have proposed, by the number of the command. */
  readonly #revocations = new Map<number, Expiry>()
  readonly #clocks = new Set<Clock.Clock>()
  /** True if the cluster begins at the feature level of the coordination store. */
  readonly #isUpgraded: boolean
  #requests = 0

  constructor(isUpgraded: boolean) {
    this.#isUpgraded = isUpgraded
  }

  /** Returns the number of a new request. */
  next(): number {
    return ++this.#requests
  }

  get log(): ReadonlyArray<Applied> {
    return [...this.#log.values()].toSorted((a, b) => a.index - b.index)
  }

  get now(): Moment {
    return new Map(Array.from(this.#clocks, (clock) => [clock, msOf(clock)]))
  }

  /**
   * Observes the state machine of a server, and hides the numbers of commands from it. Leaves out
   * timelines, because the command that begins one has no number. `programs` simulates them.
   */
  observe(observed: Machine, clock: Clock.Clock): Machine {
    const { timelines: _, ...machine } = observed
    const { inspect, isFullFor, levels, whileLeading } = machine
    this.#clocks.add(clock)
    if (this.#isUpgraded) levels?.onLevel?.(1, 0)
    return {
      ...machine,
      apply: (commands) =>
        Effect.suspend(() => {
          for (const { command, index, term } of commands) this.#onApplied({ index, term, id: idOf(command) })
          return machine.apply(commands.map((one) => ({ ...one, command: untagged(one.command) })))
        }),
      ...(inspect === undefined
        ? {}
        : { inspect: { ...inspect, command: (command) => inspect.command(untagged(command)) } }),
      ...(isFullFor === undefined ? {} : { isFullFor: (command) => isFullFor(untagged(command)) }),
      ...(levels === undefined ? {} : { levels: this.#levels(levels) }),
      ...(whileLeading === undefined ? {} : {
        whileLeading: (leader) =>
          whileLeading({
            ...leader,
            propose: (command) => Effect.suspend(() => leader.propose(this.#onProposed(command, clock)))
          })
      })
    }
  }

  #levels(levels: NonNullable<Machine["levels"]>): NonNullable<Machine["levels"]> {
    return {
      ...levels,
      neededFor: (command) => this.#isUpgraded ? 0 : levels.neededFor(untagged(command)),
      onLevel: (level, index) => levels.onLevel?.(this.#isUpgraded ? 1 : level, index)
    }
  }

  #onProposed(bytes: Uint8Array, clock: Clock.Clock): Uint8Array {
    const id = this.next()
    const command = codecs.command.decode(bytes)
    this.commands.set(id, command)
    if (command._tag === "RevokeLease") this.#revocations.set(id, { clock, atMs: msOf(clock) })
    return tagged(id, bytes)
  }

  #onApplied(applied: Applied): void {
    this.#log.set(applied.index, applied)
    const command = this.commands.get(applied.id)
    const expiry = this.#revocations.get(applied.id)
    if (command?._tag !== "RevokeLease" || expiry === undefined || this.expiries.has(command.lease)) return
    this.expiries.set(command.lease, expiry)
  }
}

/** A lease on which a client relies, because a request that it sent `since` was confirmed. */
export interface Reliance {
  readonly lease: number
  readonly ttlMs: number
  readonly since: Moment
}

/** Times are floating-point numbers. */
const roundingMs = 0.001

/**
 * Checks that the server that ended a lease had counted its whole time to live, from the last
 * successful request on. Then the deadline of a client passes before, as long as clocks differ by
 * the drift limit at most.
 */
export const leaseProblems = (reliances: ReadonlyArray<Reliance>, { expiries }: Witness): ReadonlyArray<string> =>
  reliances.flatMap(({ lease, since, ttlMs }) => {
    const expiry = expiries.get(lease)
    const sinceMs = expiry === undefined ? undefined : since.get(expiry.clock)
    // A server that started later did not have a clock at that moment.
    if (expiry === undefined || sinceMs === undefined) return []
    const countedMs = expiry.atMs - sinceMs
    if (countedMs >= ttlMs - roundingMs) return []
    return [
      `a lease lasts for its time to live after each renewal: lease ${lease} of ${ttlMs} ms ended after ${countedMs} ms`
    ]
  })
