/**
 * Limits the endless state space to the part that one search covers. Everything within the bound is
 * explored. States beyond it are counted as cut.
 */
import { nodesMax } from "./numbering.ts"
import type { Scene } from "./Prelude.ts"
import type { Sometimes } from "./Properties.ts"

/** Events that are limited to a number of times on one path, at most 7 each. */
export const budgets = [
  "crashes",
  "drops",
  "duplicates",
  "proposals",
  "reads",
  "heartbeats",
  "timeouts",
  "losses",
  "snapshots",
  "damages",
  "asks",
  "repeats",
  "changes",
  "transfers",
  "emptyings",
  "unreadables"
] as const

export type Budget = (typeof budgets)[number]

/** Values that no state exceeds. */
export const limits = ["nodes", "terms", "log", "messages", "depth"] as const

export type Limit = (typeof limits)[number]

/**
 * The kinds of changes to the configuration that may be requested, for any servers. The last one is
 * two changes at once, by joint consensus.
 */
export const wishes = [
  "add a voter",
  "add a learner",
  "promote",
  "demote",
  "remove",
  "remove one and promote another"
] as const

export type Wish = (typeof wishes)[number]

export interface Bounds extends Readonly<Record<Budget | Limit, number>> {
  readonly name: string
  readonly about: string
  /** Elections as in the paper, or with pre-vote, check-quorum and leader stickiness. */
  readonly elections: "paper" | "pre-vote"
  /**
   * Writes wait until the disk gets to them, alone or merged. Alternatively, the server waits for
   * its disk at every write.
   */
  readonly disks: "queued" | "waited for"
  /**
   * A crash during a write may leave any first part of it: first the vote, then entries one by one.
   */
  readonly torn: boolean
  readonly appendEntriesMax: number
  readonly inflightMessagesMax: number
  readonly logTailEntriesMax: number
  /**
   * The number of servers that are learners at first, and of those that belong to no cluster and
   * have an empty disk. The others are voters.
   */
  readonly learners: number
  readonly newcomers: number
  /** The kinds of changes that are requested, at most `changes` times. */
  readonly wishes: ReadonlyArray<Wish>
  /**
   * The initial state: all servers are new, and possibly take their first term from the clock
   * (`Clock.ts`). Or the first one leads term 1, and every server knows that its no-op is
   * committed.
   */
  readonly begins: "new" | "new, by the clock" | "led"
  /** The scenes that follow, before the search begins. */
  readonly prelude: ReadonlyArray<Scene>
  /**
   * The servers that may be replaced by an empty one with the same id, at most `emptyings` times:
   * those whose removal is committed, or members too.
   */
  readonly emptied: "removed servers" | "any servers"
  /** The sometimes-properties that the search must reach within the bound. */
  readonly sometimes: ReadonlyArray<Sometimes>
  /** True for a small bound, which takes seconds. `model.test.ts` searches these. */
  readonly inTests: boolean
}

const small: Bounds = {
  name: "custom",
  about: "bounds of the command line",
  nodes: 3,
  terms: 2,
  log: 2,
  messages: 3,
  depth: 1000,
  crashes: 0,
  drops: 0,
  duplicates: 0,
  proposals: 0,
  reads: 0,
  heartbeats: 0,
  timeouts: 7,
  losses: 0,
  snapshots: 0,
  damages: 0,
  asks: 0,
  repeats: 0,
  changes: 0,
  transfers: 0,
  emptyings: 0,
  unreadables: 0,
  elections: "paper",
  disks: "queued",
  torn: false,
  appendEntriesMax: 1,
  inflightMessagesMax: 1,
  logTailEntriesMax: 0,
  learners: 0,
  newcomers: 0,
  wishes: [],
  begins: "new",
  prelude: [],
  emptied: "removed servers",
  sometimes: [],
  inTests: false
}

export const custom = (overrides: Partial<Bounds>): Bounds => ({ ...small, ...overrides })

/** Returns true if a server may return empty, in the search or in its prelude. */
export const hasReturns = ({ emptyings, prelude }: Bounds): boolean => emptyings > 0 || prelude.length > 0

/** Returns true if servers number questions, so that each start must draw another number. */
export const hasLives = (bounds: Bounds): boolean => bounds.asks > 0 || bounds.newcomers > 0 || hasReturns(bounds)

/**
 * Returns the reasons why the bound cannot be searched, because the fields of the packed state are
 * too small.
 */
export const problems = (bounds: Bounds): ReadonlyArray<string> => {
  const most: Readonly<Record<string, readonly [number, number]>> = {
    nodes: [1, nodesMax],
    terms: [1, 7],
    log: [1, 7],
    messages: [1, 24],
    depth: [1, 1_000_000],
    appendEntriesMax: [1, 7],
    inflightMessagesMax: [1, 7],
    logTailEntriesMax: [0, 7],
    learners: [0, 3],
    newcomers: [0, 3],
    ...Object.fromEntries(budgets.map((budget) => [budget, [0, 7] as const]))
  }
  const lives = hasLives(bounds) && bounds.crashes + bounds.emptyings > 3
    ? ["with asks or joiners a path has at most 3 crashes and emptyings: there are 7 lives"]
    : []
  const voters = bounds.nodes - bounds.learners - bounds.newcomers
  const members = voters < 1 ? ["a cluster needs at least one voter"] : []
  const wrong = Object.entries(most).flatMap(([name, [from, to]]) => {
    const value = Number(Object.entries(bounds).find(([key]) => key === name)?.[1])
    return Number.isInteger(value) && value >= from && value <= to
      ? []
      : [`${name} must be a whole number from ${from} to ${to}, but is ${value}`]
  })
  return [...wrong, ...lives, ...members]
}
