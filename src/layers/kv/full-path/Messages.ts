/**
 * The messages of the coordination store, which servers of Titan 0.1.0 do not know: transactions,
 * leases, compaction and timelines. Each format declares a type and its encoding (`Encoding.ts`).
 * `fast-path/Commands.ts` has the messages of Titan 0.1.0, whose encoding stays the same.
 *
 * A *timeline* is the life of a cluster from its creation, restore or recovery up to the next
 * restore or recovery. In the grammar below, each number is the first byte of a message, its
 * *kind*.
 *
 * ```
 * command = 2 · BasicCommand        result = 2 · StoreResult
 *         | 4 · a command of level 2
 *         | 8 · a command of the extension, see `machine/Extension.ts`
 *         | 9 · a command of a limited token, see `Scoped.ts`
 * query   = 2 · StoreQuery          answer = 3 · StoreAnswer
 * watch   = 2 · WatchRequest        events: see `WatchFrames.ts`
 * ```
 *
 * The kind distinguishes these messages from those of Titan 0.1.0 (`fast-path/Wire.ts`), so servers
 * of that version refuse them.
 */
import { isLocal, understood } from "../../../services/machine/encoding/Reply.ts"
import { Pace, run, type Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { Codec, Codecs } from "../../../services/StateMachine.ts"
import { firstLevel } from "../../../support/Features.ts"
import {
  bytes,
  count,
  decimal,
  flag,
  type Format,
  list,
  literals,
  positive,
  readSteps,
  shortList,
  struct,
  text,
  type TypeOf,
  union,
  writeSteps
} from "../../wire/Encoding.ts"
import { Input, Output } from "../../wire/MessageBytes.ts"
import { ofFixedSize } from "./FixedText.ts"
import { keys, operation, operationResult } from "./Operations.ts"
import { isScoped, type Scoped, scoped, scopedKind } from "./Scoped.ts"

/** An error message, padded or cut to a size that is the same in all versions (`FixedText.ts`). */
const fixedText: Format<string> = {
  write: (out, message) => text.write(out, ofFixedSize(message)),
  read: (input) => text.read(input).trimEnd()
}

interface StoreCodec<T> extends Codec<T> {
  /** Encodes the reply that contains `value`. Yields whenever `pace` ends a slice of work. */
  readonly reply: (value: T, pace: Pace) => Steps<Uint8Array>
}

/**
 * Messages of at least this size are decoded in steps, with yields in between. Shorter ones take
 * only a few milliseconds, and are decoded at once.
 */
const longBytes = 64 << 10

const requireEnd = (input: Input): void => {
  if (input.left > 0) throw new RangeError(`${input.left} bytes follow the message`)
}

export const messageCodec = <T>(kind: number, format: Format<T>): StoreCodec<T> => {
  const open = (encoded: Uint8Array): Input => {
    if (encoded[0] !== kind) throw new RangeError(`expected kind ${kind}, and got ${encoded[0]}`)
    return new Input(encoded, 1)
  }
  function* decodeSteps(encoded: Uint8Array): Steps<T> {
    const input = open(encoded)
    const value = yield* readSteps(format, input, new Pace())
    requireEnd(input)
    return value
  }
  return {
    encode: (value) => {
      const out = new Output()
      out.byte(kind)
      format.write(out, value)
      return out.done()
    },
    decode: (encoded) => {
      const input = open(encoded)
      const value = format.read(input)
      requireEnd(input)
      return value
    },
    decodeLong: (encoded) => encoded.length < longBytes ? undefined : run(decodeSteps(encoded)),
    *reply(value, pace) {
      const out = new Output()
      out.byte(understood)
      out.byte(kind)
      yield* writeSteps(format, out, value, pace)
      return out.done()
    }
  }
}

/**
 * Decodes a request, or returns `undefined` if the bytes are malformed. Throws if this server runs
 * out of memory or stack, because other servers may decode the same bytes successfully.
 */
export const decoded = <T>({ decode }: Pick<Codec<T>, "decode">, bytes: Uint8Array): T | undefined => {
  try {
    return decode(bytes)
  } catch (cause) {
    if (isLocal(cause)) throw cause
    return undefined
  }
}

const kind = 2
const answerKind = 3

/**
 * The first byte of commands of feature level 2. It differs from that of earlier commands, so that
 * older servers refuse them.
 */
export const laterKind = 4

export const extensionKind = 8

/** Returns true if a command or query has a kind that Titan 0.1.0 does not know. */
export const isNew = (request: Uint8Array): boolean => (request[0] ?? 0) >= kind

/** Returns the feature level that a command needs. */
export const neededLevel = (command: Uint8Array): number => {
  if (!isNew(command)) return 0
  if (command[0] === kind) return firstLevel.transactions
  if (command[0] === extensionKind) return firstLevel.queueCommands
  return isScoped(command) ? firstLevel.scopedCommands : firstLevel.timelines
}

const basicCommand = union({
  /** A put, a delete or a transaction that may write. */
  Write: struct({ operation }),
  /** `lease` is the id that the client wants. Otherwise the id is the command's revision. */
  GrantLease: struct({ ttlMs: count }, { lease: positive }),
  /**
   * Ends a lease and deletes its keys. With `grantRevision`, it ends the lease only if that lease
   * was granted at this revision, and so spares a later lease with the same id.
   */
  RevokeLease: struct({ lease: positive }, { grantRevision: count }),
  /** Deletes the history up to and including `revision`. */
  Compact: struct({ revision: count }),
  /**
   * A transaction with etcd's rules: all conditions, including nested ones, see the state before
   * the transaction, and a key may be changed twice. Below feature level 3, every server rejects
   * this command as unreadable.
   */
  WriteAsEtcd: struct({ operation })
})

/** The commands that change keys, leases or history. */
export type BasicCommand = TypeOf<typeof basicCommand>

const laterCommand = union({
  /** Begins the timeline of a cluster, if it has not begun yet. Only leaders send it. */
  BeginTimeline: struct({ id: text, clusterId: text, timeMs: count }),
  /** Executes `command` only if `timeline` is the id of the store's present timeline. */
  InTimeline: struct({ timeline: text, command: basicCommand })
})

/** The commands of feature level 2. */
type LaterCommand = TypeOf<typeof laterCommand>

export type StoreCommand = BasicCommand | LaterCommand

/** The encoding of a request that was sent with an access token with limited rights. */
export const scopedRequest: Codec<Scoped> = messageCodec(scopedKind, scoped)

const basicCommands: Codec<BasicCommand> = messageCodec(kind, basicCommand)
const laterCommands: Codec<LaterCommand> = messageCodec(laterKind, laterCommand)

const isLater = (command: StoreCommand): command is LaterCommand =>
  command._tag === "BeginTimeline" || command._tag === "InTimeline"

/**
 * The life of a cluster from its creation, restore or recovery up to the next restore or recovery.
 * A revision or lease id that a client knows from another timeline can mean something else in this
 * one.
 */
const timeline = struct({
  /** 16 random hexadecimal digits. */
  id: text,
  /**
   * The cluster in which the timeline began. Right after a restore, this is still the cluster that
   * the backup was taken from.
   */
  clusterId: text,
  /**
   * The revision at which the timeline began, or 0 if it began with an upgrade of the cluster.
   * Revisions between `previousRevision` and this one are lost.
   */
  revision: count,
  /** The revision of the last change before this timeline began. */
  previousRevision: count,
  /** The leader's wall clock when the timeline began. */
  timeMs: count
})
export type Timeline = TypeOf<typeof timeline>

/** The reasons why a command or query of the store fails. A failed command has changed nothing. */
const failures = {
  /** The arguments are invalid or exceed a limit. `message` names the argument. */
  Invalid: struct({ message: text }),
  /** History up to and including `revision` no longer exists. */
  Compacted: struct({ revision: count }),
  /** The requested revision is later than the store's last one, which is `revision`. */
  FutureRevision: struct({ revision: count }),
  LeaseNotFound: struct({ lease: positive }),
  LeaseExists: struct({ lease: positive }),
  /** A put that keeps the value or the lease needs an existing key. */
  KeyNotFound: struct({ key: bytes })
}

const basicResults = {
  Done: struct({ revision: count, result: operationResult }),
  /** `grantRevision` is the revision of the command that granted the lease. */
  Granted: struct({ revision: count, lease: positive, ttlMs: count, grantRevision: count }),
  Revoked: struct({ revision: count, deleted: count }),
  CompactedTo: struct({ revision: count }),
  ...failures
}

const storeResult = union({
  ...basicResults,
  Invalid: struct({ message: fixedText }),
  /**
   * The present timeline. An `InTimeline` command that names another timeline gets this result, and
   * has changed nothing.
   */
  Timeline: struct({}, { timeline }),
  /**
   * `Jobs` and `ChangedJobs` are the results of queue commands. `last` is absent if no job is left.
   */
  Jobs: struct({ flags: list(flag) }),
  ChangedJobs: struct({ count }, { last: text })
})

/**
 * The result of a command. `revision` is the revision of the store's last change, which is this
 * command's own if it changed anything.
 */
export type StoreResult = TypeOf<typeof storeResult>

/** The encoding of results at feature level 1, where error messages don't have a fixed size. */
const resultsOfLevel1 = messageCodec(kind, union(basicResults))

/**
 * Encodes the reply to a command that was executed at the feature level `level`. Yields whenever
 * `pace` ends a slice of work.
 */
export const replyTo = (result: StoreResult, level: number, pace: Pace): Steps<Uint8Array> =>
  level >= firstLevel.fixedSizeFailures || result._tag === "Timeline" || result._tag === "Jobs" ||
    result._tag === "ChangedJobs"
    ? codecs.result.reply(result, pace)
    : resultsOfLevel1.reply(result, pace)

const basicQueries = {
  /** A get, or a transaction without writes. */
  Run: struct({ operation }),
  /**
   * Restarts the time to live of leases. Only the leader answers, once a majority has confirmed
   * that it leads. It writes nothing to the log.
   */
  KeepAlive: struct({ leases: shortList(() => positive) }),
  /** Lists all leases or, if `lease` is given, that lease with its keys. */
  Leases: struct({}, { lease: positive }),
  /** The size and the history of the store. */
  Describe: struct({})
}

const basicQuery = union(basicQueries)

/** The queries of feature level 1. */
export type BasicQuery = TypeOf<typeof basicQuery>

const storeQuery = union({
  ...basicQueries,
  /** The present timeline. */
  Timeline: struct({}),
  /** Answers `query` only if `timeline` is the id of the store's present timeline. */
  InTimeline: struct({ timeline: text, query: basicQuery }),
  /** Like `Run`, but the transaction may have as many operations as one in `WriteAsEtcd`. */
  RunAsEtcd: struct({ operation }),
  /**
   * Lists the keys that were deleted at `revision`, which must be the revision of the latest
   * compaction.
   */
  CompactedDeletions: struct({ keys, revision: count }),
  /** Gets the key that marks a job as waiting or running. */
  FindJob: struct({ queue: text, id: text }),
  /** Gets the record of a job that has ended, without the job's payload. */
  JobEnd: struct({ key: bytes })
})

/** All queries of the coordination store: those of feature level 1, and later additions. */
export type StoreQuery = TypeOf<typeof storeQuery>

const leaseStatus = struct(
  { lease: positive, ttlMs: count },
  {
    /** Absent on servers that do not lead, because only the leader counts leases down. */
    remainingMs: count,
    /** Present if one lease was requested. */
    keys: list(bytes)
  }
)
export type LeaseStatus = TypeOf<typeof leaseStatus>

const storeAnswer = union({
  Done: struct({ revision: count, result: operationResult }),
  /**
   * One item for each requested lease. `ttlMs` is 0 if the lease has ended or is about to.
   * `driftPercent` is the difference between clocks that the servers allow for, and `timeMs` is the
   * leader's wall clock.
   */
  KeptAlive: struct(
    { leases: list(struct({ lease: positive, ttlMs: count })), driftPercent: decimal },
    { timeMs: count }
  ),
  /**
   * This server can't renew leases, because it is not the leader or has only just become the
   * leader. This is also the answer while a requested lease is being revoked. The client asks
   * again.
   */
  NotLeading: struct({}),
  Leases: struct({ revision: count, leases: list(leaseStatus) }),
  Description: struct({
    revision: count,
    /** History up to and including this revision no longer exists. */
    compactedRevision: count,
    keys: count,
    leases: count,
    /** Bytes of keys, values and history in memory, as the quota counts them. */
    bytes: count,
    historyBytes: count
  }),
  ...failures,
  /**
   * The present timeline, which is absent below feature level 2. This is also the answer to an
   * `InTimeline` query that names a different timeline.
   */
  Timeline: struct({}, { timeline }),
  /**
   * `keys` is absent if the requested revision is not that of the latest compaction, or if this
   * server has no record of the keys that were deleted at that revision.
   */
  CompactedDeletions: struct({}, { keys: list(bytes) })
})
export type StoreAnswer = TypeOf<typeof storeAnswer>

interface StoreCodecs extends Codecs<StoreCommand, StoreResult, StoreQuery, StoreAnswer> {
  readonly result: StoreCodec<StoreResult>
  readonly answer: StoreCodec<StoreAnswer>
}

export const codecs: StoreCodecs = {
  command: {
    encode: (command) => isLater(command) ? laterCommands.encode(command) : basicCommands.encode(command),
    decode: (bytes) => (bytes[0] === laterKind ? laterCommands : basicCommands).decode(bytes)
  },
  result: messageCodec(kind, storeResult),
  query: messageCodec(kind, storeQuery),
  answer: messageCodec(answerKind, storeAnswer)
}

const watch = struct(
  { keys },
  {
    /**
     * The revision of the first change to deliver. Without it, the watch starts with the next one.
     */
    from: count,
    /**
     * The id of the timeline that `from` belongs to, or the id of the cluster if it has no timeline
     * yet. A server of another timeline or cluster answers `Compacted`.
     */
    clusterId: text,
    /** Also delivers the state of each key before the change. */
    previous: flag,
    /** Delivers only changes of this kind. */
    only: literals("put", "delete"),
    /**
     * Delivers values only for keys with these prefixes. Servers of earlier versions refuse a
     * request with this field.
     */
    valuesOf: shortList(() => bytes)
  }
)
/**
 * The maximum number of prefixes in `valuesOf`. It is small because the server compares each change
 * with all of them.
 */
export const valuesOfMax = 8
export type WatchRequest = TypeOf<typeof watch>

/** The encoding of a request for a watch. */
export const watchRequest: Codec<WatchRequest> = messageCodec(kind, watch)

/**
 * Adds a watch to a group of watches whose progress is reported together. Without `watch`, the
 * request instead asks for the progress of the group. The answer is then `Progress` with the
 * present revision, and each watch of the group also gets that event once it has delivered all its
 * changes. Only a server's etcd API sends this request, to that server's own node.
 */
const grouped = struct({ group: text }, { watch })

/** This is 7 because `NamedRequests.ts` uses the kinds 5 and 6. */
const groupedKind = 7

export const groupedRequest: Codec<TypeOf<typeof grouped>> = messageCodec(groupedKind, grouped)

export const isGrouped = (request: Uint8Array): boolean => request[0] === groupedKind
