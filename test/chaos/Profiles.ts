/**
 * Named sets of faults, with settings for the servers.
 */
import type { Kind, Plan } from "./Plan.ts"

export interface Profile {
  /** Kinds with their weights; by default all, with the weights of `Plan.ts`. */
  readonly weights?: Partial<Record<Kind, number>>
  readonly gapMs?: readonly [number, number]
  /** True if the cluster begins with one server, which the others join before the faults. */
  readonly isGrown?: true
  /** Timeout of clients over plain HTTP; 2000 by default. */
  readonly clientTimeoutMs?: number
  /** Settings that replace those drawn from the seed. */
  readonly fixed?: Partial<Pick<Plan, "snapshotEntries" | "segmentBytes" | "electionTimeoutMs" | "leaseReads">>
}

export const profiles = {
  all: {},
  /** No faults, only snapshots. */
  calm: { weights: { "snapshot": 1 }, gapMs: [5000, 10_000] },
  /** The leader is often replaced long before it notices, and clients soon try another server. */
  replaced: {
    weights: { "isolate the leader": 5, "partition": 1 },
    gapMs: [2000, 4000],
    fixed: { electionTimeoutMs: [1000, 3000], leaseReads: false },
    clientTimeoutMs: 400
  },
  /** Isolated leaders with entries that no other server has. */
  isolation: {
    weights: { "isolate the leader": 5, "kill": 1, "partition": 2 },
    gapMs: [2000, 5000],
    fixed: { electionTimeoutMs: [500, 1000] }
  },
  /** Power losses. */
  power: {
    weights: { "power loss of all": 4, "power loss": 2 },
    gapMs: [2500, 5000],
    fixed: { electionTimeoutMs: [500, 1000], snapshotEntries: 100_000 }
  },
  /** Full disks with small log segments, so that the current segment is full within moments. */
  full: {
    weights: { "full disk": 1 },
    gapMs: [1000, 3000],
    fixed: { electionTimeoutMs: [500, 1000], segmentBytes: 64 << 10 }
  },
  /** Lost disks and new addresses, between some other faults. */
  operators: {
    weights: {
      "empty return by join": 4,
      "empty return by list": 4,
      "delete the file disks": 2,
      "move a server": 3,
      "move all servers": 1,
      "kill": 2,
      "partition": 1,
      "isolate the leader": 1,
      "transfer leadership": 1,
      "replace a member": 1
    },
    gapMs: [1000, 3000]
  },
  /** Lost disks in a cluster whose only snapshot has one voter, which could lead alone. */
  grown: {
    weights: { "empty return by join": 1 },
    gapMs: [1000, 2000],
    isGrown: true,
    fixed: { electionTimeoutMs: [500, 1000], snapshotEntries: 100_000 }
  },
  /** Voters that die right after their vote. */
  votes: {
    weights: { "restart of a voter": 1 },
    gapMs: [1000, 2000],
    fixed: { electionTimeoutMs: [1000, 2000], leaseReads: false, snapshotEntries: 100_000 }
  }
} satisfies Readonly<Record<string, Profile>>
