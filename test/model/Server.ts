/**
 * One server of the model: the state that the core steps, the disk, the writes that wait for the
 * disk, and the contents of the state machine. The result of an action depends only on this value
 * and the event. It is therefore computed once, however many states of the whole system contain it.
 *
 * The model has no time. Every deadline is due, every server has just heard the leader, a lease is
 * either running or over, and the rounds that a learner takes to catch up are not counted.
 */
import type { Command, Write } from "../../src/domain/Command.ts"
import { unknown } from "../../src/domain/Configuration.ts"
import type { Entry } from "../../src/domain/Entry.ts"
import type { Event } from "../../src/domain/Event.ts"
import { isJoinAsk } from "../../src/domain/Joining.ts"
import type { Message } from "../../src/domain/Message.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import * as NodeState from "../../src/domain/NodeState.ts"
import type { Numbering } from "../../src/domain/Numbering.ts"
import type { Role } from "../../src/domain/Role.ts"
import type { Settings } from "../../src/domain/Settings.ts"
import type { Snapshot } from "../../src/domain/Snapshot.ts"
import { initial, type step } from "../../src/domain/Step.ts"
import type { Code } from "./Configurations.ts"
import type { Disk } from "./Disk.ts"
import type { LogCode } from "./LogCode.ts"
import { numberOf } from "./numbering.ts"
import type { Seen, Tally } from "./Properties.ts"
import { renameState, turning } from "./Symmetry.ts"

export const nowMs = 1000

export type Released = Extract<Command, { readonly _tag: "Send" | "Apply" | "Restore" }>

export interface Job {
  readonly write: Write
  readonly then: ReadonlyArray<Released>
}

export interface Server {
  readonly id: NodeId
  /** `undefined` while the server is down. */
  readonly state: NodeState.NodeState | undefined
  readonly disk: Disk
  /** The oldest write is first. */
  readonly jobs: ReadonlyArray<Job>
  /**
   * The entries that the state machine has applied since it was empty; 0 while the server is down.
   */
  readonly applied: LogCode
  /** The lowest and the highest number of the server's lives. */
  readonly lives: readonly [number, number]
  /** True if the server has replaced a former one with the same id. */
  readonly hasReturned: boolean
}

/**
 * All pieces of a snapshot. The driver turns them into one event, or into one event for each piece
 * that shows that the leader is alive.
 */
export interface InstallSnapshot {
  readonly _tag: "InstallSnapshot"
  readonly term: number
  readonly snapshot: Snapshot
}

/** A message that is under way. */
export interface Packet {
  readonly from: NodeId
  readonly to: NodeId
  readonly message: Message | InstallSnapshot
}

/**
 * A server starts: as usual, in a life with a lower number than all before it, without its
 * damaged snapshot, or with an empty disk in place of a former server that may have been running.
 */
export type Start = "as usual" | "lower" | "damaged" | "empty"

export type Action =
  /**
   * The core receives `event`. With `isLate`, a running lease has ended before, and a question is
   * overdue.
   */
  | { readonly _tag: "Step"; readonly event: Event; readonly isLate: boolean }
  /**
   * The same, with the voters listed in reverse order. If two successors are equally good, the
   * leader takes the other one.
   */
  | { readonly _tag: "Turned"; readonly event: Event }
  /** A leader's deadline passes after it has heard no other server for an election timeout. */
  | { readonly _tag: "QuorumLost" }
  /** A leader's deadline passes after it has waited for its successor for an election timeout. */
  | { readonly _tag: "TransferOver" }
  /**
   * The `count` oldest writes reach the disk as one, and everything that waited for them happens.
   */
  | { readonly _tag: "Flush"; readonly count: number }
  | { readonly _tag: "Start"; readonly how: Start }
  /** A snapshot that was begun when `index` was applied is durable. */
  | { readonly _tag: "Snapshot"; readonly index: number }
  /** The snapshot is sent to `to` again, because no answer arrived. */
  | { readonly _tag: "Resend"; readonly to: NodeId }

/**
 * A leader has decided that everything up to `index` is committed, while `configuration` was in
 * force.
 */
export interface Commit {
  readonly index: number
  readonly configuration: Code
}

/** The result of a crash after the first `left` messages have been sent. */
export interface Cut {
  readonly disk: Disk
  readonly left: number
}

export interface Outcome {
  readonly server: Server
  /** The messages, in the order in which they are sent. */
  readonly sent: ReadonlyArray<Packet>
  /** The possible crashes in the middle of the action. */
  readonly cuts: ReadonlyArray<Cut>
  readonly commits: ReadonlyArray<Commit>
  /** The sometimes-properties that the action showed. */
  readonly seen: Seen
}

/** The settings that all servers share. */
export interface Rules {
  readonly settings: Settings
  readonly step: typeof step
  readonly start: typeof NodeState.make
  /** The terms and indices with which a new cluster begins. */
  readonly numbering: Numbering
  /** Makes a server wait for its disk at every write. */
  readonly waitsForDisk: boolean
  /** True if the configuration cannot change. */
  readonly isFixed: boolean
  /** True if servers ask for read indices, as joiners do too. Their lives must then differ. */
  readonly hasLives: boolean
  /**
   * Runs `checkState`, `checkStep` and `checkMembership` as well. False leaves only the checks from
   * outside.
   */
  readonly invariants: boolean
  readonly tally: Tally
}

/**
 * Sorts peers by name, in whatever order they were learned, because the core sends to the first one
 * first.
 */
const byName = <A>(known: ReadonlyMap<NodeId, A>, change: (one: A) => A): ReadonlyMap<NodeId, A> =>
  new Map([...known].toSorted(([a], [b]) => numberOf(a) - numberOf(b)).map(([id, one]) => [id, change(one)] as const))

const timelessRole = (role: Role): Role => {
  if (role._tag !== "Leader") return role
  const { catchUps, progress, transfer } = role
  return {
    ...role,
    announceMs: Infinity,
    readTargets: undefined,
    diskWaits: undefined,
    slowSpell: undefined,
    progress: byName(progress, (known) => ({ ...known, hasAnswered: true, lastContactMs: nowMs })),
    catchUps: byName(catchUps, () => ({ target: 0, round: 0, beganMs: nowMs, hasKeptUp: true, reportedMs: nowMs })),
    transfer: transfer === undefined ? undefined : { ...transfer, deadlineMs: nowMs + 1 }
  }
}

/**
 * Returns the state with every time replaced by a constant. Everything that depends on time is an
 * action of its own.
 */
export const timeless = (state: NodeState.NodeState): NodeState.NodeState => {
  const { role, settings } = state
  return {
    ...state,
    role: timelessRole(role),
    deadlineMs: nowMs,
    leaseUntilMs: settings.leaderStickiness && state.leaseUntilMs > nowMs ? nowMs + 1 : nowMs,
    leaderContactMs: undefined,
    awaited: undefined,
    // Yielding equals the loss of grants, which the model has. It would also break the symmetry.
    rival: undefined,
    askedReads: { ...state.askedReads, sentMs: nowMs },
    random: 1
  }
}

/** Returns the state after everything that was running out has run out. */
export const late = (state: NodeState.NodeState): NodeState.NodeState => ({
  ...state,
  leaseUntilMs: nowMs,
  askedReads: { ...state.askedReads, sentMs: -Infinity }
})

/** Returns the state of a leader that has heard no other server for an election timeout. */
export const withoutContact = (state: NodeState.NodeState): NodeState.NodeState => {
  if (!NodeState.isLeader(state)) return state
  const lastContactMs = nowMs - state.settings.electionTimeoutMsMax
  const progress = new Map([...state.role.progress].map(([id, known]) => [id, { ...known, lastContactMs }] as const))
  const silent: NodeState.LeaderState = { ...state, role: { ...state.role, progress } }
  return silent
}

/** Returns the state of a leader whose successor has had an election timeout to take over. */
export const withTransferTimedOut = (state: NodeState.NodeState): NodeState.NodeState => {
  if (!NodeState.isLeader(state) || state.role.transfer === undefined) return state
  const waiting: NodeState.LeaderState = {
    ...state,
    role: { ...state.role, transfer: { ...state.role.transfer, deadlineMs: nowMs } }
  }
  return waiting
}

export const withReversedVoters = (state: NodeState.NodeState): NodeState.NodeState => renameState(state, turning())

/** The core numbers the questions of a life from a multiple of this number on. */
export const asksOfLife = 2 ** 20

/** A joiner's question has this number plus the number of its life (rule M8). */
const joinAskMin = 2 ** 52

/**
 * Seeds for the random number that begins a life. `ask` stands for that number, and the seeds are
 * in its order.
 */
const seeds = [1, 2, 3, 4, 5, 6, 7]
  .map((seed) => ({ seed, ask: initial({ id: "n1", configuration: unknown, seed, nowMs }).askedReads.ask }))
  .toSorted((a, b) => a.ask - b.ask)

const firstLife = 3

/** The server before its first start. */
export const noLives: Server["lives"] = [firstLife, firstLife - 1]

export const seedOf = (life: number): number => seeds[life]?.seed ?? 0

/** Replaces the random number that begins a life by a small one. Keeps the order of lives. */
export const askOf = (drawn: number): number => {
  const life = seeds.findIndex(({ ask }) => ask === drawn)
  if (life < 0) throw new Error(`no life begins with question ${drawn}`)
  return life * asksOfLife
}

export const joinAskIn = (life: number): number => joinAskMin + life

export const lifeOf = (ask: number): number => isJoinAsk(ask) ? ask - joinAskMin : Math.floor(ask / asksOfLife)

/** The payload of a proposal at this position of the log, so that a wrong one shows. */
export const bytesAt = (term: number, index: number): Uint8Array => Uint8Array.of(term, index)

/** Configurations are compared together with the logs. */
export const isPayloadOf = ({ index, payload, term }: Entry): boolean =>
  payload._tag === "Noop" || payload._tag === "Configuration"
  || (payload._tag === "Command" && payload.bytes[0] === term && payload.bytes[1] === index)

export const writesOf = (jobs: ReadonlyArray<Job>): ReadonlyArray<Write> => jobs.map(({ write }) => write)

/** Returns a server that is down. Only its disk is left. */
export const wreck = ({ hasReturned, id, lives }: Server, disk: Disk): Server => ({
  id,
  state: undefined,
  disk,
  jobs: [],
  applied: 0,
  lives,
  hasReturned
})
