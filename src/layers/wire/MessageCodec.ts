/**
 * Converts messages between servers to and from their wire format. Schemas describe the fields of
 * each message. The entries of an AppendEntries travel as one *block* of bytes, which
 * `EntryCodec.encodeEntries` encodes once for the disk and all peers. A snapshot is sent in the
 * format of its file.
 *
 * The schemas only define the types of the fields. `fromWire` checks the values of each message, so
 * that one bad message is dropped without affecting the others in its batch.
 */
// @effect-diagnostics schemaNumber:off
import * as Schema from "effect/Schema"
import { configurationBytes } from "../../domain/ConfigurationData.ts"
import type { Entry, EntryId, Term } from "../../domain/Entry.ts"
import * as Entries from "../../domain/Entry.ts"
import type { AppendEntries, AppendEntriesResponse } from "../../domain/Message.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import * as ConfigurationCodec from "./ConfigurationCodec.ts"
import { BlockError, decodeEntries, encodeEntries } from "./EntryCodec.ts"

/**
 * A term, an index, the number of a heartbeat round, or a size. The schema accepts any number;
 * `fromWire` rejects an invalid one, and says which field has it.
 */
const Counter = Schema.Number

const WireEntryId = Schema.Struct({ term: Counter, index: Counter })

const WireAppendEntries = Schema.TaggedStruct("AppendEntries", {
  term: Counter,
  prev: WireEntryId,
  /** The entries, encoded as a block by `EntryCodec.ts`. Empty in a heartbeat. */
  entries: Schema.Uint8Array,
  leaderCommit: Counter,
  round: Counter,
  silences: Schema.optionalKey(Schema.Array(Schema.Struct({ id: Schema.String, ms: Schema.Number })))
})

const WireAppendEntriesResponse = Schema.TaggedStruct("AppendEntriesResponse", {
  term: Counter,
  round: Counter,
  result: Schema.Union([
    Schema.TaggedStruct("Matched", { matchIndex: Counter }),
    Schema.TaggedStruct("Rejected", {
      prevIndex: Counter,
      conflict: Schema.Struct({ term: Schema.optionalKey(Counter), index: Counter })
    }),
    Schema.TaggedStruct("NeedsSnapshot", { prevIndex: Counter }),
    Schema.TaggedStruct("Stale", {})
  ])
})

const WireRequestReadIndexResponse = Schema.TaggedStruct("RequestReadIndexResponse", {
  term: Counter,
  ask: Counter,
  readIndex: Schema.optionalKey(Counter)
})

const WireInstallSnapshot = Schema.TaggedStruct("InstallSnapshot", {
  term: Counter,
  snapshot: Schema.Struct({
    last: WireEntryId,
    configuration: ConfigurationCodec.ConfigurationData,
    sizeBytes: Counter,
    level: Schema.optionalKey(Schema.Struct({ level: Counter, index: Counter }))
  }),
  offset: Counter,
  bytes: Schema.Uint8Array
})

const WireInstallSnapshotResponse = Schema.TaggedStruct("InstallSnapshotResponse", {
  term: Counter,
  last: WireEntryId,
  result: Schema.Union([
    Schema.TaggedStruct("Expects", { offset: Counter }),
    Schema.TaggedStruct("Received", {}),
    Schema.TaggedStruct("Damaged", {})
  ]),
  note: Schema.optionalKey(Schema.String)
})

/** A message in its wire format. */
export const WireMessage = Schema.Union([
  Schema.TaggedStruct("RequestVote", { term: Counter, last: WireEntryId, isTransfer: Schema.Boolean }),
  Schema.TaggedStruct("RequestVoteResponse", { term: Counter, voteGranted: Schema.Boolean }),
  Schema.TaggedStruct("RequestPreVote", { term: Counter, last: WireEntryId }),
  Schema.TaggedStruct("RequestPreVoteResponse", { term: Counter, voteGranted: Schema.Boolean }),
  WireAppendEntries,
  WireAppendEntriesResponse,
  Schema.TaggedStruct("RequestReadIndex", { term: Counter, ask: Counter }),
  WireRequestReadIndexResponse,
  WireInstallSnapshot,
  WireInstallSnapshotResponse,
  Schema.TaggedStruct("TimeoutNow", { term: Counter })
])
export type WireMessage = typeof WireMessage.Type

const noBytes = new Uint8Array(0)

const toWireResponse = (message: AppendEntriesResponse): typeof WireAppendEntriesResponse.Type => {
  const { result } = message
  if (result._tag !== "Rejected") return { ...message, result }
  const { index, term } = result.conflict
  return { ...message, result: { ...result, conflict: term === undefined ? { index } : { term, index } } }
}

export const toWire = (message: PeerMessage): WireMessage => {
  switch (message._tag) {
    case "AppendEntries":
      return { ...message, entries: message.entries.length === 0 ? noBytes : encodeEntries(message.entries) }
    case "AppendEntriesResponse":
      return toWireResponse(message)
    case "RequestReadIndexResponse": {
      const { _tag, ask, readIndex, term } = message
      return readIndex === undefined ? { _tag, term, ask } : { _tag, term, ask, readIndex }
    }
    case "InstallSnapshot": {
      const { configuration } = message.snapshot
      return { ...message, snapshot: { ...message.snapshot, configuration: ConfigurationCodec.toData(configuration) } }
    }
    default:
      return message
  }
}

/** The assumed size of a message's header on the wire, with a margin. */
const headerBytes = 256

/** Returns an upper bound of the size of `message` on the wire, in bytes. */
export const sizeBytes = (message: PeerMessage): number => {
  switch (message._tag) {
    case "AppendEntries": {
      let size = headerBytes
      for (const entry of message.entries) size += Entries.sizeBytes(entry)
      if (message.silences !== undefined) size += 3 * JSON.stringify(message.silences).length
      return size
    }
    case "InstallSnapshot": {
      return headerBytes + configurationBytes(message.snapshot.configuration) + message.bytes.length
    }
    case "InstallSnapshotResponse":
      return headerBytes + 3 * (message.note?.length ?? 0)
    default:
      return headerBytes
  }
}

/** Terms and indices are stored in six bytes; see `EntryCodec.ts`. */
const counterMax = 2 ** 48 - 1

const isCounter = (value: number): boolean => Number.isSafeInteger(value) && value >= 0 && value <= counterMax

const isId = (id: EntryId): boolean => isCounter(id.term) && isCounter(id.index) && (id.term === 0) === (id.index === 0)

/**
 * Checks a size, or the number of a read index request. These are never stored in six bytes, so
 * `counterMax` does not apply to them.
 */
const isWhole = (value: number): boolean => Number.isSafeInteger(value) && value >= 0

const answerProblem = ({ result, round }: typeof WireAppendEntriesResponse.Type): string | undefined => {
  const numbers = result._tag === "Matched"
    ? [result.matchIndex]
    : result._tag === "Rejected"
    ? [result.prevIndex, result.conflict.index, result.conflict.term ?? 0]
    : result._tag === "NeedsSnapshot"
    ? [result.prevIndex]
    : []
  const isSound = isCounter(round) && numbers.every(isCounter)
  return isSound ? undefined : `its round is ${round} and its result ${JSON.stringify(result)}`
}

/**
 * Checks the last entry of a snapshot: the snapshot must cover at least one entry, and that last
 * entry's term must not be later than the message's `term`.
 */
const lastIncludedProblem = (last: EntryId, term: Term): string | undefined => {
  if (!isId(last)) return `the last entry of its snapshot is ${JSON.stringify(last)}`
  if (last.index === 0) return "its snapshot covers no entries"
  return last.term > term ? `its snapshot is of term ${last.term}, later than its own, ${term}` : undefined
}

const chunkProblem = ({ bytes, offset, snapshot, term }: typeof WireInstallSnapshot.Type): string | undefined => {
  const included = lastIncludedProblem(snapshot.last, term)
  if (included !== undefined) return included
  const problem = ConfigurationCodec.problem(snapshot.configuration)
  if (problem !== undefined) return `its configuration is invalid: ${problem}`
  if (!isWhole(snapshot.sizeBytes)) return `the size of its snapshot is ${snapshot.sizeBytes}`
  const { level } = snapshot
  if (level !== undefined && !(isCounter(level.level) && isCounter(level.index))) {
    return `the level of its snapshot is ${JSON.stringify(level)}`
  }
  if (!isWhole(offset)) return `its offset is ${offset}`
  const end = offset + bytes.length
  return end <= snapshot.sizeBytes ? undefined : `its bytes end at ${end}, and its snapshot at ${snapshot.sizeBytes}`
}

const chunkAnswerProblem = (wire: typeof WireInstallSnapshotResponse.Type): string | undefined => {
  const { last, result, term } = wire
  const isSound = result._tag !== "Expects" || isWhole(result.offset)
  return lastIncludedProblem(last, term) ?? (isSound ? undefined : `its result is ${JSON.stringify(result)}`)
}

/** Returns the problem with a message, apart from its entries. */
const headerProblem = (wire: WireMessage): string | undefined => {
  if (!isCounter(wire.term)) return `its term is ${wire.term}`
  switch (wire._tag) {
    case "RequestVote":
    case "RequestPreVote":
      return isId(wire.last) ? undefined : `its last entry is ${JSON.stringify(wire.last)}`
    case "RequestVoteResponse":
    case "RequestPreVoteResponse":
    case "TimeoutNow":
      return undefined
    case "AppendEntries":
      if (!isId(wire.prev)) return `its previous entry is ${JSON.stringify(wire.prev)}`
      if (!isCounter(wire.leaderCommit)) return `its commit index is ${wire.leaderCommit}`
      if (wire.silences?.some(({ ms }) => !Number.isFinite(ms) || ms < 0)) return "it has an invalid time of silence"
      return isCounter(wire.round) ? undefined : `its round is ${wire.round}`
    case "AppendEntriesResponse":
      return answerProblem(wire)
    case "RequestReadIndex":
      return isWhole(wire.ask) ? undefined : `its ask is ${wire.ask}`
    case "RequestReadIndexResponse":
      if (!isWhole(wire.ask)) return `its ask is ${wire.ask}`
      return isCounter(wire.readIndex ?? 0) ? undefined : `its read index is ${wire.readIndex}`
    case "InstallSnapshot":
      return chunkProblem(wire)
    case "InstallSnapshotResponse":
      return chunkAnswerProblem(wire)
    default:
      return wire satisfies never
  }
}

/**
 * Checks that the entries directly follow `prev` (rule L5 of docs/PROOF.md), and that no entry has
 * a later term than the leader. `decodeEntries` has already checked that the block is contiguous
 * and its terms never decrease.
 */
const entriesProblem = (message: AppendEntries): string | undefined => {
  const { entries, prev, term } = message
  const first = entries[0]
  if (prev.term > term) return `the term of its previous entry is ${prev.term}, later than its own, ${term}`
  if (first === undefined) return undefined
  if (first.index !== prev.index + 1) return `its entries start at ${first.index} and follow ${prev.index}`
  if (first.term < prev.term) return `the term falls from ${prev.term} to ${first.term} at index ${first.index}`
  const lastTerm = entries.at(-1)?.term ?? 0
  return lastTerm > term ? `its last entry is of term ${lastTerm}, later than its own, ${term}` : undefined
}

const decodeBlock = (block: Uint8Array): ReadonlyArray<Entry> | string => {
  try {
    return block.length === 0 ? [] : decodeEntries(block)
  } catch (error) {
    if (error instanceof BlockError) return error.message
    throw error
  }
}

/** A received message, or why it is not valid. */
export type Decoded = { readonly message: PeerMessage } | { readonly problem: string }

const fromWireAppendEntries = (wire: typeof WireAppendEntries.Type): Decoded => {
  const entries = decodeBlock(wire.entries)
  if (typeof entries === "string") return { problem: entries }
  const { leaderCommit, prev, round, silences, term } = wire
  const message: AppendEntries = { _tag: "AppendEntries", term, prev, entries, leaderCommit, round }
  const problem = entriesProblem(message)
  if (problem !== undefined) return { problem }
  return { message: silences === undefined ? message : { ...message, silences } }
}

const fromWireResponse = (wire: typeof WireAppendEntriesResponse.Type): AppendEntriesResponse => {
  const { result } = wire
  if (result._tag !== "Rejected") return { ...wire, result }
  const { index, term } = result.conflict
  return { ...wire, result: { ...result, conflict: { term, index } } }
}

/**
 * Decodes and checks one message. The payloads of its entries are views of `wire.entries`, not
 * copies.
 */
export const fromWire = (wire: WireMessage): Decoded => {
  const problem = headerProblem(wire)
  if (problem !== undefined) return { problem }
  switch (wire._tag) {
    case "AppendEntries":
      return fromWireAppendEntries(wire)
    case "AppendEntriesResponse":
      return { message: fromWireResponse(wire) }
    case "RequestReadIndexResponse":
      return { message: { ...wire, readIndex: wire.readIndex } }
    case "InstallSnapshot": {
      const configuration = ConfigurationCodec.fromData(wire.snapshot.configuration)
      return { message: { ...wire, snapshot: { ...wire.snapshot, configuration } } }
    }
    default:
      return { message: wire }
  }
}
