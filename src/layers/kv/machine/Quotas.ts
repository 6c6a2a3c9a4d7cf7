/**
 * Enforces quotas, which limit the bytes of a part of the store, such as a key prefix or a queue.
 * When the leader accepts a command, it reserves room until the command is applied, so that
 * concurrent commands don't get the same room.
 */
import { DiskFull, Overloaded, TooLarge } from "../../../services/errors/RaftErrors.ts"
import { leasesQuota } from "../../../services/errors/Refusal.ts"
import type { Reservation } from "../../../services/machine/interface/NodeHooks.ts"
import { formatPart } from "../../../services/machine/interface/Rights.ts"
import type { Limit } from "../../../services/status/Limit.ts"
import { quotaLimitName, quotaWarnFrom } from "../../teams/QuotaLimits.ts"
import { KeySet } from "../rights/KeySet.ts"
import { prefixesOf } from "../rights/Parts.ts"
import type { Quota } from "../rights/Quota.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import { isWorkerKey } from "../store/JobIndex.ts"
import type { CountedPart } from "../store/PartSizes.ts"
import type { State } from "../store/State.ts"
import { type Changes, estimate, type ExtensionGrowth, flatten, growthOf, most } from "./Growth.ts"
import * as Reserves from "./Reserves.ts"

/**
 * The most leases and marks that one access token with limited rights may have. (A mark is a key
 * that a client writes when it stops waiting for a lock, so that its delayed request for the lock
 * fails.) Leases and marks need this limit because they fill the store, but count toward no quota.
 */
export const leasesMax = 50_000

const tooManyLeases = (): DiskFull => new DiskFull({ isStoreFull: true, quota: leasesQuota })

/** A limit on the bytes of the keys that `has` selects. */
class Account implements CountedPart {
  readonly has: CountedPart["has"]
  readonly bytesMax: number
  /** The bytes of the puts that were accepted and are not applied yet. */
  reserved = 0

  constructor(has: CountedPart["has"], bytesMax: number) {
    this.has = has
    this.bytesMax = bytesMax
  }
}

interface Limited {
  readonly name: string
  readonly all: Account
  readonly workers: Account
  /**
   * The bytes that were in use when this quota last refused a command. `limits` reports the quota
   * as reached until the usage falls below this. `Infinity` while the quota is not reached.
   */
  refusedAt: number
}

const toLimited = ({ bytesMax, part }: Quota): Limited => {
  const keys = new KeySet(prefixesOf(part))
  return {
    name: formatPart(part),
    all: new Account((key) => keys.has(key), bytesMax),
    workers: new Account((key) => isWorkerKey(key) && keys.has(key), Reserves.workerBytesMax),
    refusedAt: Infinity
  }
}

const usedBy = (state: State, account: Account): number => state.partSizes?.of(account) ?? 0

/**
 * Returns true if a command fits into a quota. With `isCautious`, the bytes that are reserved for
 * commands in flight count as used.
 */
const fits = (state: State, { all, workers }: Limited, changes: Changes, isCautious: boolean): boolean => {
  const roomOf = (account: Account): Reserves.Room => ({
    used: usedBy(state, account) + (isCautious ? account.reserved : 0),
    max: account.bytesMax
  })
  return Reserves.fits(changes, all.has, roomOf(all), roomOf(workers))
}

const fitsAlone = ({ all }: Limited, changes: Changes): boolean =>
  Reserves.fits(changes, all.has, { used: 0, max: all.bytesMax }, { used: 0, max: 0 })

const add = (counts: Map<string, number>, name: string, more: number): void => {
  const count = (counts.get(name) ?? 0) + more
  if (count === 0) counts.delete(name)
  else counts.set(name, count)
}

export class Quotas {
  readonly #all: ReadonlyArray<Limited>
  readonly #extension: ExtensionGrowth
  /**
   * The keys that a command in flight shrinks or deletes while it grows other keys, each with the
   * number of such commands. That command uses the freed room itself, so no other command may count
   * on it.
   */
  readonly #spent = new Map<ByteKey, number>()
  /** The number of leases that commands in flight will grant, by the name of the token. */
  readonly #granting = new Map<string, number>()
  /** The groups of keys whose bytes the store must count, so that the quotas can be checked. */
  readonly counted: ReadonlyArray<CountedPart>

  constructor(quotas: ReadonlyArray<Quota>, extension: ExtensionGrowth) {
    this.#extension = extension
    this.#all = quotas.map(toLimited)
    this.counted = this.#all.flatMap(({ all, workers }) => [all, workers])
  }

  /**
   * Reserves room within the quotas for a command that the leader is about to accept. Returns an
   * error if the command doesn't fit. See `NodeHooks.reserveRoom`.
   */
  reserve(state: State, command: Uint8Array): Reservation {
    const { changes, isWork, leaseOwner, markOwner } = estimate(state, command, this.#extension)
    if (leaseOwner !== undefined) return this.#reserveLease(state, leaseOwner)
    if (markOwner !== undefined && state.grants.countOf(markOwner) >= leasesMax) return tooManyLeases()
    const each = flatten(changes)
    const touched = this.#all.filter(({ all }) => each.some(({ after, key }) => after > 0 && all.has(key)))
    if (touched.length === 0) return undefined
    const full = touched.find((quota) => !fits(state, quota, changes, false))
    // A worker reports a job result that would not fit even into an empty quota. Answer `TooLarge`,
    // so that the worker lets the job fail. After `DiskFull`, the worker would keep the result and
    // retry forever.
    if (full !== undefined && isWork === true && !fitsAlone(full, changes)) {
      return new TooLarge({ sizeBytes: command.length, limitBytes: full.all.bytesMax })
    }
    if (full !== undefined) {
      full.refusedAt = usedBy(state, full.all)
      return new DiskFull({ isStoreFull: true, quota: full.name })
    }
    const cautious = this.#withoutSpent(changes)
    // If the command only lacks room that commands in flight have reserved, answer `Overloaded`, so
    // that the client retries. Those commands may fail, or need less than they reserved.
    return touched.every((quota) => fits(state, quota, cautious, true))
      ? this.#hold(touched, changes)
      : new Overloaded()
  }

  #withoutSpent(changes: Changes): Changes {
    return changes.map((one) => {
      if ("branches" in one) return { branches: one.branches.map((branch) => this.#withoutSpent(branch)) }
      return this.#spent.has(one.key) ? { ...one, before: 0 } : one
    })
  }

  #reserveLease({ grants }: State, owner: string): Reservation {
    const left = leasesMax - grants.countOf(owner)
    if (left <= 0) return tooManyLeases()
    if (left <= (this.#granting.get(owner) ?? 0)) return new Overloaded()
    add(this.#granting, owner, 1)
    return () => add(this.#granting, owner, -1)
  }

  /**
   * Reserves room for a command, and returns a function that releases it. It reserves the whole
   * size of each new value, not just the growth, because a command in flight may first delete the
   * value that this one replaces.
   */
  #hold(touched: ReadonlyArray<Limited>, changes: Changes): () => void {
    const held = touched.flatMap(({ all, workers }) => [all, workers])
      .map((account) => ({ account, bytes: most(changes, ({ after, key }) => account.has(key) ? after : 0) }))
    const each = flatten(changes)
    const spent = each.some((change) => growthOf(change) > 0) ? each.filter((change) => growthOf(change) < 0) : []
    const count = (sign: number): void => {
      for (const { account, bytes } of held) account.reserved += sign * bytes
      for (const { key } of spent) add(this.#spent, key, sign)
    }
    count(1)
    return () => count(-1)
  }

  /**
   * Returns the usage of each quota. If a command was refused while a part was nearly full, the
   * limit is reported as reached until the part has become smaller.
   */
  limits(state: State): ReadonlyArray<Limit> {
    return this.#all.map((quota) => {
      const used = usedBy(state, quota.all)
      const max = quota.all.bytesMax
      if (used < quota.refusedAt || quota.refusedAt < quotaWarnFrom * max) quota.refusedAt = Infinity
      return {
        name: quotaLimitName(quota.name),
        used,
        max,
        ...(quota.refusedAt === Infinity ? {} : { isReached: true })
      }
    })
  }
}
