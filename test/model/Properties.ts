/**
 * The names of the checked properties. An *always* property holds in every state and step. A
 * *sometimes* property must be reached at least once; otherwise the search proves less than it
 * seems to.
 */
import { PairMap } from "./PairMap.ts"

export const always = [
  "checkState",
  "checkStep",
  "Election Safety",
  "Leader Append-Only",
  "Log Matching",
  "Leader Completeness",
  "State Machine Safety",
  "no promise is broken",
  "its term is durable first (rule V1)",
  "a vote is durable first (rule V1)",
  "one vote a term (rules V1, V2)",
  "a match is durable first (rule L6)",
  "merged writes have the same result as separate ones",
  "a commit is on the disks of a majority (rule L6)",
  "a committed entry stays on the disks of a majority",
  "an applied entry is on its server's disk",
  "entries are applied in order, each once",
  "a snapshot covers only committed entries",
  "a snapshot that is sent is there",
  "a snapshot that is to be installed is kept",
  "a log that stays holds the snapshot's last entry",
  "a snapshot covers everything that its disk gives up",
  "a disk can be recovered after a crash",
  "a read sees everything committed before it (rules R1, R2)",
  "an answer to an earlier life confirms no read",
  "a pre-vote changes nothing at the voter (rule V5)",
  "an election is won by the majorities of the configuration in force (rules V7, M4, M5)",
  "the configuration in force is what the log says (rule M2)",
  "one voter moves at a time, or all jointly (rules M3, M4)",
  "the configuration changes when what came before is committed (rules M1, M3)",
  "a reported change is committed",
  "a removed server neither leads nor stands (rule M6)",
  "a successor is told to stand by its leader, and has its log (rule M7)",
  "nothing is proposed while leadership is handed over (rule M7)",
  "servers are alike"
] as const

export type Always = (typeof always)[number]

export const sometimes = [
  "a leader is elected",
  "two leaders of different terms at once",
  "a term's votes are split",
  "an entry is committed",
  "a commit survives the crash of its leader",
  "a follower cuts a conflicting entry",
  "an older term's entry is on a majority and not committed by counting",
  "a voter crashes between its write and its vote",
  "a vote is denied for an older log",
  "a read is served",
  "a read is refused because its leader stepped down",
  "a stale AppendEntries is answered",
  "a merged write contains a cut",
  "a rejection is repaired",
  "a write is torn and its first part survives",
  "a pre-vote is denied",
  "a denial's term is adopted",
  "a leader steps down for lack of a quorum",
  "a vote request is ignored because a leader is alive",
  "a snapshot is installed and the log stays",
  "a snapshot replaces a shorter log",
  "a snapshot replaces a log that diverged",
  "a snapshot is ignored because more is committed",
  "entries are appended while an install waits for the disk",
  "power is lost between an installed snapshot and its log",
  "the acknowledgement of an install is lost",
  "a follower is sent a second snapshot",
  "a server leads whose log was compacted",
  "a server recovers the state that it lost",
  "a read of a follower is served",
  "a leader that steps down answers pending questions",
  "an answer comes to a later life of its asker",
  "a configuration is rolled back",
  "a learner is promoted",
  "a learner is promoted by a later leader",
  "a learner has an entry that is not committed without it",
  "a change waits for an entry of its leader's term",
  "a change waits for the one before it",
  "a joint configuration is left by another leader",
  "only one of two majorities has an uncommitted entry",
  "a leader that removed itself steps down",
  "a server that removed itself stands once more",
  "a server that was removed asks for votes",
  "a server hears that it was removed",
  "a newcomer learns of its cluster",
  "an election is won by transfer",
  "a transfer is given up",
  "a proposal is refused while leadership is handed over",
  "a leader that removed itself is followed by its chosen successor",
  "the log of a new cluster begins",
  "a log that has begun gets a vote from a later one that has not",
  "a later log that has not begun gets no vote from one that has",
  "a server whose log has begun counts for a leader whose log has not",
  "an empty server gets a snapshot in which its former self votes",
  "an empty server gets the entry that promoted its former self",
  "a candidate asks an empty server for the vote of its former self",
  "a deposed leader sends entries to an empty server",
  "a leader takes a late acknowledgement for that of an empty server",
  "a server that returned empty is a voter again",
  "a server that returned empty leads",
  "a follower waits until an unreadable entry is committed",
  "a snapshot takes the place of an unreadable entry"
] as const

export type Sometimes = (typeof sometimes)[number]

/** The number of a set of sometimes-properties. Equal sets have the same number, and 0 is empty. */
export type Seen = number

/** The positions in `sometimes` that each set has, in ascending order. */
const sets: Array<ReadonlyArray<number>> = [[]]
const numbers = new Map<string, Seen>()
const unions = new PairMap()

const numberOfSet = (set: ReadonlyArray<number>): Seen => {
  const key = set.join()
  const number = numbers.get(key) ?? sets.push(set) - 1
  numbers.set(key, number)
  return number
}

const singles = new Map(sometimes.map((property, i) => [property, numberOfSet([i])] as const))

export const only = (property: Sometimes): Seen => singles.get(property) ?? 0

export const either = (a: Seen, b: Seen): Seen => {
  if (a === 0) return b
  if (b === 0 || a === b) return a
  if (unions.get(a, b) < 0) {
    const both = new Set([...sets[a] ?? [], ...sets[b] ?? []])
    unions.set(a, b, numberOfSet([...both].toSorted((x, y) => x - y)))
  }
  return unions.get(a, b)
}

/** Calls `use` with the number of each property in `seen`. */
export const eachOf = (seen: Seen, use: (i: number) => void): void => {
  for (const i of sets[seen] ?? []) use(i)
}

export interface Finding {
  /** The broken property: one of `always`, or the finding of `checkState` or `checkStep`. */
  readonly property: string
  readonly detail: string
}

/** The error that a step of the model throws if a property does not hold. */
export class Violation extends Error {
  override readonly name = "Violation"
  readonly finding: Finding
  constructor(property: string, detail: string) {
    super(`${property}: ${detail}`)
    this.finding = { property, detail }
  }
}

/** The number of times that each always-property was checked. */
export type Tally = Record<Always, number>

export const emptyTally = (): Tally => {
  const counts: Partial<Tally> = {}
  for (const name of always) counts[name] = 0
  return counts as Tally
}

export const demand = (tally: Tally, property: Always, holds: boolean, detail: () => string): void => {
  tally[property]++
  if (!holds) throw new Violation(property, detail())
}
