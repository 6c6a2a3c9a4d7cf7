/** Sample log entries and messages of every kind, for the checks of storages and transports. */
import * as Configuration from "../../domain/Configuration.ts"
import { command, type Entry, noop } from "../../domain/Entry.ts"
import type { Message } from "../../domain/Message.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import type { InstallSnapshot, PeerMessage } from "../../services/Transport.ts"

export const heartbeat = (round: number): Message => ({
  _tag: "AppendEntries",
  term: 3,
  prev: { term: 2, index: 9 },
  entries: [],
  leaderCommit: 7,
  round
})

const everyByte = Uint8Array.from({ length: 256 }, (_, i) => i)

/**
 * A configuration in the middle of a joint-consensus change. One server is named `__proto__`, to
 * catch code that uses a plain object as a map.
 */
export const jointConfiguration = Configuration.make({
  voters: ["n1", "n2", "n3"],
  learners: ["a.learner_with-a_longer.name", "__proto__"],
  joining: ["__proto__"],
  outgoing: ["n4", "n1"],
  addresses: new Map([["n1", "http://127.0.0.1:7101"], ["__proto__", "http://höst:7102/\u0007"]])
})

/** Entries of every kind, from index 10 on. */
export const everyEntry: ReadonlyArray<Entry> = [
  { term: 2, index: 10, payload: noop },
  { term: 3, index: 11, payload: command(everyByte) },
  { term: 3, index: 12, payload: command(new Uint8Array(0)) },
  { term: 3, index: 13, payload: { _tag: "Configuration", configuration: jointConfiguration } },
  { term: 3, index: 14, payload: { _tag: "OpenSession", timeMs: 2 ** 47, sessionsMax: 2 ** 33, timeoutMs: 2 ** 46 } },
  {
    term: 3,
    index: 15,
    payload: {
      _tag: "SessionCommand",
      timeMs: 2 ** 47 + 1,
      sequenced: { session: 14, sequence: 2 ** 40, firstUnanswered: 2 ** 39 },
      bytes: everyByte
    }
  },
  { term: 3, index: 16, payload: { _tag: "Level", level: 2 ** 20 } },
  { term: 3, index: 17, payload: { _tag: "OpenSession", timeMs: 1, sessionsMax: 2, timeoutMs: 3, owner: "shop" } }
]

const snapshot: Snapshot = {
  last: { term: 2, index: 2 ** 40 },
  configuration: jointConfiguration,
  sizeBytes: 2 ** 52,
  level: { level: 3, index: 2 ** 39 }
}

const answerChunk = { _tag: "InstallSnapshotResponse", term: 3, last: snapshot.last } as const

/**
 * Messages of every kind. Each field occurs with a value that a decoder would not use as a default,
 * so that a check notices a field that gets lost.
 */
export const everyMessage: ReadonlyArray<PeerMessage> = [
  { _tag: "RequestVote", term: 4, last: { term: 3, index: 12 }, isTransfer: true },
  { _tag: "RequestVote", term: 1, last: { term: 0, index: 0 }, isTransfer: false },
  { _tag: "RequestVoteResponse", term: 4, voteGranted: true },
  { _tag: "RequestVoteResponse", term: 5, voteGranted: false },
  { _tag: "RequestPreVote", term: 2 ** 48 - 1, last: { term: 3, index: 2 ** 48 - 1 } },
  { _tag: "RequestPreVoteResponse", term: 6, voteGranted: true },
  { _tag: "RequestPreVoteResponse", term: 7, voteGranted: false },
  heartbeat(41),
  { _tag: "AppendEntries", term: 3, prev: { term: 2, index: 9 }, entries: everyEntry, leaderCommit: 8, round: 42 },
  { _tag: "AppendEntriesResponse", term: 3, round: 42, result: { _tag: "Matched", matchIndex: 12 } },
  {
    _tag: "AppendEntriesResponse",
    term: 3,
    round: 43,
    result: { _tag: "Rejected", prevIndex: 9, conflict: { term: 2, index: 5 } }
  },
  {
    _tag: "AppendEntriesResponse",
    term: 3,
    round: 44,
    result: { _tag: "Rejected", prevIndex: 10, conflict: { term: undefined, index: 6 } }
  },
  { _tag: "AppendEntriesResponse", term: 3, round: 45, result: { _tag: "NeedsSnapshot", prevIndex: 11 } },
  { _tag: "AppendEntriesResponse", term: 4, round: 46, result: { _tag: "Stale" } },
  { _tag: "RequestReadIndex", term: 3, ask: 2 ** 53 - 1 },
  { _tag: "RequestReadIndexResponse", term: 3, ask: 2 ** 53 - 2, readIndex: 12 },
  { _tag: "RequestReadIndexResponse", term: 4, ask: 2 ** 48, readIndex: undefined },
  { _tag: "InstallSnapshot", term: 3, snapshot, offset: 2 ** 51, bytes: everyByte },
  { _tag: "InstallSnapshot", term: 3, snapshot, offset: snapshot.sizeBytes, bytes: new Uint8Array(0) },
  { ...answerChunk, result: { _tag: "Expects", offset: 2 ** 51 + 256 } },
  { ...answerChunk, result: { _tag: "Received" } },
  { ...answerChunk, result: { _tag: "Damaged" } },
  { _tag: "TimeoutNow", term: 8 }
]

/**
 * Returns the message with piece `number` of a snapshot, `bytes` bytes long. Neighboring pieces
 * differ at every offset, so that a check notices if one overwrites another.
 */
export const chunk = (number: number, bytes: number): InstallSnapshot => ({
  _tag: "InstallSnapshot",
  term: 3,
  // Use a small configuration, so that the encoded message is little larger than `bytes`.
  snapshot: { ...snapshot, configuration: Configuration.ofVoters(["n1", "n2", "n3"]) },
  offset: number * bytes,
  bytes: Uint8Array.from({ length: bytes }, (_, i) => (i * 7 + number) % 256)
})
