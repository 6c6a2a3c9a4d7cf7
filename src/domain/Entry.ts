/**
 * Log entries (Raft paper §5.3): a payload for the state machine, the term in which a leader
 * received it, and its index.
 */

import { type Configuration, configurationBytes } from "./ConfigurationData.ts"

/**
 * A term (paper §5.1). It is 0 before the first election, and increases with each election. A new
 * cluster usually takes its first term from the clock (`Numbering.ts`).
 *
 * @category models
 * @since 0.1.0
 */
export type Term = number

/**
 * A position in the log. The first entry has index 1; 0 means "before the log".
 *
 * @category models
 * @since 0.1.0
 */
export type LogIndex = number

/**
 * Identifies an entry uniquely. Two logs that hold the same `EntryId` agree on everything up to it
 * (Log Matching).
 *
 * @category models
 * @since 0.1.0
 */
export interface EntryId {
  readonly term: Term
  readonly index: LogIndex
}

/**
 * Identifies a session by the index of the entry that opened it (thesis §6.3).
 *
 * @category models
 * @since 0.1.0
 */
export type SessionId = LogIndex

/**
 * Identifies a command within a session, and says which answers its client has seen (thesis §6.3;
 * `Session.ts` has the rules).
 *
 * @category models
 * @since 0.1.0
 */
export interface Sequenced {
  readonly session: SessionId
  /** The command's number in its session: 1, 2, 3, … Every retry uses the same number. */
  readonly sequence: number
  /**
   * The client has the answers to all commands below this number, and never sends those commands
   * again.
   */
  readonly firstUnanswered: number
}

/**
 * The content of an entry.
 *
 * **Details**
 *
 * - `Noop` starts a leadership (paper §8), or reserves an index for a command of the next entry.
 * - `Command` holds opaque bytes for the state machine.
 * - `Configuration` changes the members of the cluster.
 * - `OpenSession` holds the leader's limits for sessions, so that all servers apply the same ones
 *   (rule R5). `owner` is the name of the access token that opened the session, if that token has
 *   limited rights.
 * - `SessionCommand` is applied once, however often the client retries it.
 * - `Level` raises the feature level (`Levels.ts`).
 *
 * `timeMs` is the leader's timestamp. Sessions expire by these timestamps (the log time), so that
 * they expire at the same entry on all servers.
 *
 * @category models
 * @since 0.1.0
 */
export type Payload =
  | { readonly _tag: "Noop" }
  | { readonly _tag: "Command"; readonly bytes: Uint8Array }
  | { readonly _tag: "Configuration"; readonly configuration: Configuration }
  | {
    readonly _tag: "OpenSession"
    readonly timeMs: number
    readonly sessionsMax: number
    readonly timeoutMs: number
    readonly owner?: string
  }
  | {
    readonly _tag: "SessionCommand"
    readonly timeMs: number
    readonly sequenced: Sequenced
    readonly bytes: Uint8Array
  }
  | { readonly _tag: "Level"; readonly level: number }

/**
 * An entry of the log: its payload, the term in which a leader received it, and its index (paper
 * §5.3).
 *
 * @category models
 * @since 0.1.0
 */
export interface Entry {
  readonly term: Term
  readonly index: LogIndex
  readonly payload: Payload
}

export const noop: Payload = { _tag: "Noop" }

export const command = (bytes: Uint8Array): Payload => ({ _tag: "Command", bytes })

/** Bytes that each entry takes on the wire and on disk, in addition to its payload. */
export const entryOverheadBytes = 24

/** Bytes of a feature level on the wire and on disk. */
export const levelBytes = 6

/**
 * Returns true if `name` is valid for the owner of a session: 1 to 64 printable ASCII characters
 * without spaces, so that each takes one byte.
 */
export const isOwner = (name: string): boolean => /^[!-~]{1,64}$/.test(name)

/** Bytes that a session adds to a command on the wire and on disk. */
export const sessionOverheadBytes = 24

/**
 * Bytes that each entry takes in memory in addition to its payload: its objects, its view of the
 * payload, and its place in the log. This is an estimate, which also covers the overhead of the
 * memory that backs the payload.
 */
const entryMemoryBytes = 350

/** Bytes that a session adds to a command in memory. */
const sessionMemoryBytes = 80

/** Returns the maximum size of a payload on the wire and on disk, in bytes. */
const payloadBytes = (payload: Payload): number => {
  switch (payload._tag) {
    case "Noop":
      return 0
    case "Command":
      return payload.bytes.length
    case "SessionCommand":
      return sessionOverheadBytes + payload.bytes.length
    case "OpenSession":
      return sessionOverheadBytes + (payload.owner?.length ?? 0)
    case "Configuration":
      return configurationBytes(payload.configuration)
    case "Level":
      return levelBytes
    default:
      return payload satisfies never
  }
}

/** Returns the maximum size of an entry on the wire and on disk, in bytes. */
export const sizeBytes = (entry: Entry): number => entryOverheadBytes + payloadBytes(entry.payload)

/**
 * Returns the approximate size of an entry in memory, in bytes. For small entries it is many times
 * the size on disk.
 */
export const memoryBytes = ({ payload }: Entry): number =>
  entryMemoryBytes +
  (payload._tag === "SessionCommand" ? sessionMemoryBytes + payload.bytes.length : payloadBytes(payload))

/**
 * Returns true if the candidate's log is "at least as up-to-date" as the voter's (paper §5.4.1):
 * the later last term wins; with equal terms, the longer log.
 */
export const isUpToDate = (candidate: EntryId, voter: EntryId): boolean =>
  candidate.term > voter.term || (candidate.term === voter.term && candidate.index >= voter.index)

/** The position before the first entry of every log. */
export const origin: EntryId = { term: 0, index: 0 }
