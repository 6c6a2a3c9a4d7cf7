/**
 * The faults and settings of a run, as a function of its seed. The plan contains the time, duration
 * and draws of each fault. The affected servers follow from those draws and from the members and
 * the leader at that moment, which no seed decides.
 */
import { segmentBytesDefault } from "../../src/layers/storage/Limits.ts"
import { Draws } from "../../src/testing/Draws.ts"

export const kinds = [
  "kill",
  "pause",
  "power loss",
  "kill all",
  "power loss of all",
  "rolling restart",
  "cut one way",
  "partition",
  "isolate the leader",
  "bridge",
  "ring",
  "delay",
  "reset",
  "half-open",
  "refuse connections",
  "add a member",
  "remove a member",
  "replace a member",
  "demote and promote",
  "transfer leadership",
  "snapshot",
  "slow disk",
  "stalled disk",
  "full disk",
  "failing sync",
  "short writes",
  "empty return by join",
  "empty return by list",
  "delete the file disks",
  "move a server",
  "move all servers",
  "restart of a voter"
] as const
export type Kind = (typeof kinds)[number]

interface Trait {
  /** The frequency of the kind, relative to the others. */
  readonly weight: number
  /** Least and most duration in milliseconds. */
  readonly lasts: readonly [number, number]
  /** True if no other fault may run at the same time. */
  readonly isAlone?: true
  /** True for a procedure of several steps. It could fill a short run, which so leaves it out. */
  readonly isLong?: true
}

export const traits: Readonly<Record<Kind, Trait>> = {
  "kill": { weight: 10, lasts: [100, 5000] },
  "pause": { weight: 8, lasts: [100, 4000] },
  "power loss": { weight: 6, lasts: [200, 4000] },
  "kill all": { weight: 4, lasts: [0, 1500], isAlone: true },
  "power loss of all": { weight: 4, lasts: [0, 1500], isAlone: true },
  "rolling restart": { weight: 2, lasts: [0, 0] },
  "cut one way": { weight: 7, lasts: [500, 6000] },
  "partition": { weight: 7, lasts: [500, 6000] },
  "isolate the leader": { weight: 6, lasts: [500, 5000] },
  "bridge": { weight: 5, lasts: [500, 5000] },
  "ring": { weight: 4, lasts: [500, 5000] },
  "delay": { weight: 6, lasts: [1000, 8000] },
  "reset": { weight: 5, lasts: [0, 0] },
  "half-open": { weight: 5, lasts: [1000, 8000] },
  "refuse connections": { weight: 3, lasts: [500, 4000] },
  "add a member": { weight: 4, lasts: [0, 0] },
  "remove a member": { weight: 3, lasts: [0, 0] },
  "replace a member": { weight: 5, lasts: [0, 0] },
  "demote and promote": { weight: 6, lasts: [500, 4000] },
  "transfer leadership": { weight: 6, lasts: [0, 0] },
  "snapshot": { weight: 4, lasts: [0, 0] },
  "slow disk": { weight: 5, lasts: [1000, 8000] },
  "stalled disk": { weight: 4, lasts: [500, 5000] },
  "full disk": { weight: 7, lasts: [1500, 6000] },
  "failing sync": { weight: 4, lasts: [200, 2000] },
  "short writes": { weight: 4, lasts: [1000, 8000] },
  "empty return by join": { weight: 4, lasts: [0, 0], isLong: true },
  "empty return by list": { weight: 4, lasts: [0, 0], isLong: true },
  "delete the file disks": { weight: 3, lasts: [0, 0], isLong: true },
  "move a server": { weight: 4, lasts: [0, 0], isLong: true },
  "move all servers": { weight: 2, lasts: [0, 0], isAlone: true, isLong: true },
  // A script for long election timeouts (`VoterRestart.ts`), used only in its own profile.
  "restart of a voter": { weight: 0, lasts: [0, 0], isAlone: true }
}

export interface Fault {
  readonly number: number
  readonly kind: Kind
  readonly atMs: number
  readonly lastsMs: number
  /** The seed of the draws that decide which servers are hit, and how hard. */
  readonly seed: number
}

export type PeerProtocol = "rpc" | "frames"

export interface Plan {
  readonly seed: number
  /** The protocol with which each server calls its peers, by server number from 0. */
  readonly peerProtocols: ReadonlyArray<PeerProtocol>
  readonly snapshotEntries: number
  /** The size of a log segment. */
  readonly segmentBytes: number
  readonly electionTimeoutMs: readonly [number, number]
  readonly leaseReads: boolean
  readonly faults: ReadonlyArray<Fault>
}

export interface Options {
  readonly seed: number
  readonly faultyMs: number
  readonly servers: number
  /** Kinds to draw from, with their weights; all by default. */
  readonly weights?: Partial<Record<Kind, number>>
  /** Least and most time between the starts of two faults; 300 to 3500 ms by default. */
  readonly gapMs?: readonly [number, number]
}

/** Limit on the number of simultaneous faults. */
export const togetherMax = 3

/** Shorter runs draw long procedures only if their profile names them. */
const longRunMs = 60_000

const weighted = (draws: Draws, weights: ReadonlyArray<readonly [Kind, number]>): Kind => {
  let left = draws.unit() * weights.reduce((sum, [, weight]) => sum + weight, 0)
  for (const [kind, weight] of weights) {
    left -= weight
    if (left < 0) return kind
  }
  return "kill"
}

const faultsOf = (draws: Draws, options: Options): ReadonlyArray<Fault> => {
  const { faultyMs, gapMs = [300, 3500], weights } = options
  const usual = ({ isLong, weight }: Trait): number => isLong === true && faultyMs < longRunMs ? 0 : weight
  const chosen = kinds.map((kind) => [kind, weights === undefined ? usual(traits[kind]) : weights[kind] ?? 0] as const)
  const faults: Array<Fault> = []
  /** The end times of the running faults. */
  let ends: ReadonlyArray<number> = []
  let atMs = draws.between(...gapMs)
  for (let number = 1; atMs < faultyMs; number++) {
    const kind = weighted(draws, chosen)
    const { isAlone = false, lasts } = traits[kind]
    const lastsMs = draws.between(...lasts)
    ends = ends.filter((endMs) => endMs > atMs).toSorted((a, b) => a - b)
    const waitsFor = isAlone ? ends.at(-1) : ends.length < togetherMax ? undefined : ends[ends.length - togetherMax]
    if (waitsFor !== undefined) atMs = Math.max(atMs, waitsFor)
    if (atMs >= faultyMs) break
    faults.push({ number, kind, atMs, lastsMs, seed: draws.below(2 ** 32) })
    ends = [...ends, atMs + lastsMs]
    atMs += (isAlone ? lastsMs : 0) + draws.between(...gapMs)
  }
  return faults
}

const protocolsOf = (draws: Draws, servers: number): ReadonlyArray<PeerProtocol> => {
  const run = draws.pick(["rpc", "frames", "mixed"] as const)
  return Array.from({ length: servers }, () => run === "mixed" ? draws.pick(["rpc", "frames"] as const) : run)
}

export const plan = (options: Options): Plan => {
  const draws = new Draws(options.seed)
  const peerProtocols = protocolsOf(draws, options.servers)
  const snapshotEntries = draws.pick([200, 500, 1000, 3000, 100_000])
  const electionTimeoutMs = draws.pick([[150, 300], [300, 600], [500, 1000], [1000, 2000]] as const)
  const leaseReads = draws.happens(0.5)
  const faults = faultsOf(draws.fork(), options)
  // Mostly small, so that a run creates many segments and reaches the end of one on a full disk.
  const segmentBytes = draws.pick([64 << 10, 64 << 10, 64 << 10, 256 << 10, 256 << 10, segmentBytesDefault])
  return { seed: options.seed, peerProtocols, snapshotEntries, segmentBytes, electionTimeoutMs, leaseReads, faults }
}
