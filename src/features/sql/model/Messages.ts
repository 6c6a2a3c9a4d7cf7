/**
 * The messages of a database. Each format declares a type and its encoding (`wire/Encoding.ts`).
 * "The store" is the key-value store, and "level" means the cluster's feature level. A statement is
 * *replayed* when a client sends it again to rebuild a transaction that the leader has rolled back.
 *
 * ```
 * command = 16 · Command | 17 · a command of the store, as bytes · Command
 * query   = 16 · Query
 * reply   = 0 · Outcome
 * subscription = 16 · Subscription, whose case decides the format of the messages
 * ```
 *
 * The process that runs SQLite loads this module, so it imports nothing from Effect.
 */
import {
  bytes,
  count,
  flag,
  type Format,
  list,
  literals,
  type Struct,
  struct,
  text,
  type TypeOf,
  union
} from "../../../layers/wire/Encoding.ts"
import { Input, malformed, Output } from "../../../layers/wire/MessageBytes.ts"
import { value } from "./Values.ts"

/**
 * The result that the application got when a statement first ran. A replay of the statement must
 * get the same result.
 */
const seen = struct(
  {},
  {
    digest: bytes,
    changes: count,
    lastInsertRowid: value,
    /** The code of the error with which the statement has failed. */
    code: count
  }
)
export type Seen = TypeOf<typeof seen>

const statementOptions = {
  /** The name of each value, if the parameters have names. */
  names: list(text),
  /** Returns only the first row. */
  isFirst: flag,
  /** The text may have several statements. */
  isScript: flag,
  seen
}

const statement = struct(
  { sql: text, values: list(value) },
  {
    ...statementOptions,
    /**
     * Adds the columns' declared `types` to the result. It also allows more `values` than `names`;
     * the extra values are bound to the parameters without a name.
     */
    isTyped: flag,
    /**
     * The positions of the values that must stay real numbers although they are whole, such as 2.0.
     * Needs `isTyped`.
     */
    wholeReals: list(count),
    /** Returns only columns, `types` and `isWrite`, and doesn't run the statement. */
    isDescribed: flag,
    /** Imports an uploaded file instead of running `sql`. It must be alone in a migration. */
    upload: struct({ id: text, mayOverwrite: flag })
  }
)
export type Statement = TypeOf<typeof statement>

const workOptions = {
  /**
   * The statements are a migration. Foreign keys are checked only at the end, so that tables can be
   * rebuilt. A migration also gets a longer time limit than ordinary statements (`isLong`).
   */
  isMigration: flag,
  /** This migration doesn't check the foreign keys at its end. */
  isUnchecked: flag
}

/**
 * Statements of one transaction. `timeMs` and `seed` fix the results of SQL's time and random
 * functions. Only tests and logs of level 3 use these two fields.
 */
const work = struct(
  { timeMs: count, seed: bytes, statements: list(statement) },
  {
    ...workOptions,
    /**
     * The values of `changes()` and `last_insert_rowid()` that earlier transactions of a libSQL
     * stream have left.
     */
    stream: struct({ changes: count, lastInsertRowid: value }),
    /**
     * Asks for the outcome `Stopped` if a statement fails after others have run, so that the client
     * gets their results.
     */
    keepsResults: flag
  }
)
export type Work = TypeOf<typeof work>

/**
 * The format of `Work` in logs of level 3. It lacks the newer fields on purpose: servers of level 3
 * can't read a command that has one, so newer servers must not read it either.
 */
const workOfLevel3: Format<Work> = struct({
  timeMs: count,
  seed: bytes,
  statements: list(struct({ sql: text, values: list(value) }, statementOptions))
}, workOptions)

/**
 * Describes the database in which a write of level 3 had its trial run. The write fails with
 * `Conflict` unless the database still matches when the write is applied.
 */
const proof = struct({
  /** A number that changes with the schema. */
  schema: count,
  /** The version of SQLite, such as 3053004. */
  sqlite: count
}, {
  /**
   * Present for recursive statements, which might loop forever on other data. The trial run shows
   * only that they end at this revision, so the write conflicts at any other.
   */
  revision: count
})
export type Proof = TypeOf<typeof proof>

/**
 * Identifies a state of a database by a leader's term and a serial number, which that leader never
 * uses twice.
 */
export const version = struct({ term: count, serial: count })
export type Version = TypeOf<typeof version>

export const isSame = (a: Version, b: Version | undefined): boolean => a.serial === b?.serial && a.term === b.term

/**
 * A request to run statements. `work` is a `Work` that stays encoded, because only the process that
 * runs SQLite needs to read it.
 */
const run = struct(
  { work: bytes },
  {
    /**
     * Leaves the transaction open. Other writes wait this many milliseconds for its next statement.
     */
    holdMs: count,
    /** The leader's id for the open transaction, from its reply to the earlier statements. */
    turn: version,
    /**
     * If present, `work` has all statements of the transaction, and this many of them have already
     * run in `turn`. If absent, `work` has only the new statements.
     */
    skip: count,
    /**
     * A revision that the transaction has already read. A leader that has reached this revision can
     * reply without first asking a quorum whether it still leads.
     */
    revision: count,
    /** The statements get the longer time limit of a migration. */
    isLong: flag,
    /**
     * The client understands `Reply.running`, which tells it to send the command again because the
     * command is still running.
     */
    isPolled: flag,
    /** `work` has several independent transactions (`groups`), and the reply is `Several`. */
    isGroup: flag,
    /**
     * The reply `Open` may show rows that the log hasn't committed yet. The client must confirm
     * them with a later request.
     */
    isTentative: flag,
    /**
     * For a commit by the owner of the write lock. If a constraint makes it fail, the transaction
     * stays open, and the reply is `Open`.
     */
    staysOpen: flag
  }
)
export type Run = TypeOf<typeof run>

const command = union({
  /** A write in a log of level 3, whose statements every server runs. Leaders refuse new ones. */
  Write: struct({ work: workOfLevel3, proof }),
  /** Asks the leader to run statements. This command never enters the log; `Pages` does instead. */
  Run: run,
  /**
   * Changed pages, which only leaders write (`ChangedPages.ts`). They apply to the version `base`.
   * The new version consists of `serial` and the term of the log entry. Only logs of earlier
   * releases have `isForLevel3`.
   */
  Pages: struct({ base: version, serial: count, part: bytes }, { isForLevel3: flag })
})
export type Command = TypeOf<typeof command>

const query = union({
  Read: struct({ statement }),
  /** The trial run that clients of level 3 send before a write. Servers refuse it. */
  Rehearse: struct({ work }),
  /** Asks for the outcome of a slow query. */
  Fetch: struct({ ticket: text }),
  /** Asks for the revision, without waiting for a process. */
  Revision: struct({}),
  /**
   * Runs several reads on one state of the database: the given `snapshot`, or else the latest
   * state. The first `repeated` statements have already run in an earlier request. `keeps` says
   * whether the server keeps a snapshot for later reads; `IfTaken` keeps one only if these reads
   * need one anyway. The reply is `Read` or `Again`.
   */
  Reads: struct(
    { statements: list(statement), repeated: count, keeps: literals("Never", "IfTaken", "Always") },
    { snapshot: text }
  )
})
export type Query = TypeOf<typeof query>

const subscription = union({
  /**
   * Delivers a table's changes from revision `from`. `clusterId` names the cluster that issued that
   * revision.
   */
  Watch: struct({ table: text, from: count }, { clusterId: text }),
  /**
   * Delivers a header (`exportHeads`), and then a SQLite file with all commands up to `revision`.
   */
  Export: struct({ revision: count }),
  /**
   * Ties the write lock of the transaction with the id `turn` to the subscriber's connection. The
   * lock expires soon after that connection closes.
   */
  Lock: struct({ turn: version })
})
export type Subscription = TypeOf<typeof subscription>

const result = struct(
  { columns: list(text), rows: list(list(value)), changes: count, lastInsertRowid: value },
  {
    /** The hash of the rows, for libSQL streams. */
    digest: bytes,
    /**
     * The positions of real numbers such as 2.0, which are encoded like integers (`wholeRealsOf`).
     */
    wholeReals: list(count),
    /** The declared type of each column, or "". */
    types: list(text),
    isWrite: flag
  }
)
export type StatementResult = TypeOf<typeof result>

export const noResult: StatementResult = { columns: [], rows: [], changes: 0, lastInsertRowid: 0 }

/** The reasons why a statement fails. */
export const reasons = ["Statement", "Constraint", "Refused", "Limit", "TimeLimit", "Full", "Migration"] as const

const messageBytes = 400

/** Like `fixedText`, but `read` keeps the padding. */
const paddedText: Format<string> = {
  write: (out, message) => {
    const padded = new Uint8Array(messageBytes).fill(0x20)
    new TextEncoder().encodeInto(message, padded)
    out.bytes(padded)
  },
  read: text.read
}

/**
 * An error message that is padded or cut to a fixed length. Client sessions evict stored results by
 * size, so the size must not depend on the wording of a server's SQLite version.
 */
const fixedText: Format<string> = { write: paddedText.write, read: (input) => text.read(input).trimEnd() }

/**
 * `position` is the index of the failed statement. `code` is SQLite's extended result code, or 0.
 */
const failureFields = { reason: literals(...reasons), code: count, message: fixedText, position: count }
const paddedFailure = struct({ ...failureFields, message: paddedText })

/**
 * The kinds of failures on which a client acts, each with its `reason` and its byte. That byte is
 * the last one of the message's padding, and is white space, because clients of 0.7.0 refuse a
 * reply with any further field.
 */
const failureKinds = [
  /** The database has reached its `bytesMax`. */
  { kind: "OverLimit", reason: "Full", byte: "\t" },
  /** The results don't fit into the reply to a commit. */
  { kind: "LargeCommit", reason: "Limit", byte: "\v" },
  /** A read uses the counters of a connection, which shared readers lack. */
  { kind: "NeedsWriter", reason: "Refused", byte: "\f" }
] as const

export type FailureKind = typeof failureKinds[number]["kind"]

export type Failure = TypeOf<typeof paddedFailure> & { readonly kind?: FailureKind }

const withKind = (padded: Failure): Failure => {
  const lastByte = padded.message.at(-1)
  const found = failureKinds.find(({ byte, reason }) => reason === padded.reason && byte === lastByte)
  return { ...padded, message: padded.message.trimEnd(), ...(found && { kind: found.kind }) }
}

const failure: Struct<Failure> = {
  write: (out, given) => {
    const byte = failureKinds.find(({ kind }) => kind === given.kind)?.byte
    paddedFailure.write(out, byte ? { ...given, message: given.message.padEnd(messageBytes - 1) + byte } : given)
  },
  read: (input) => withKind(paddedFailure.read(input)),
  readInto: (input, target) => withKind(paddedFailure.readInto(input, target)),
  *readIntoSteps(input, target, pace) {
    return withKind(yield* paddedFailure.readIntoSteps(input, target, pace))
  }
}

/**
 * Returns true if a program can catch this failure and go on with its transaction. A replay of the
 * statement would fail in the same way.
 */
export const isCatchable = ({ reason }: Failure): boolean => reason === "Constraint" || reason === "Statement"

const results = list(result)

const outcome = union({
  /**
   * The statements have succeeded. A replayed statement, which carries `seen`, gets no rows,
   * because the client has them already.
   */
  Done: struct({ revision: count, results }),
  /** Unused. It stays because a case's position is its number in stored replies. */
  Rehearsed: struct({}),
  Failed: failure,
  /** A replayed statement has a result that differs from its `seen`. */
  Conflict: struct({}),
  /** The store has refused its command with this reply, so the statements were rolled back. */
  StoreRefused: struct({ reply: bytes }),
  /** A statement that was sent as a read would write, so it has not run. */
  IsWrite: struct({}),
  /** The statement is still running. */
  Slow: struct({ ticket: text }),
  /** The ticket in `Fetch` is from another server or has expired, so the client asks anew. */
  NoTicket: struct({}),
  /**
   * The transaction is open. With `isHeld`, other writes wait for it. After a `failure`, `skipped`
   * is the number of later statements that didn't run.
   */
  Open: struct({ turn: version, revision: count, results, isWrite: flag, isHeld: flag }, { failure, skipped: count }),
  /**
   * The transaction was rolled back although no statement failed. The client must send all of its
   * statements again.
   */
  Again: struct({}),
  /** The replies to a group. A transaction whose reply is empty or missing has had no effect. */
  Several: struct({ revision: count, replies: list(bytes) }),
  /**
   * Like `Failed`, but with the results of the statements before the failure. It leaves out those
   * of replayed statements, which carry `seen`.
   */
  Stopped: struct({ ...failureFields, results }),
  /** The replies to `Reads`. They end at the first failed statement that is not `repeated`. */
  Read: struct(
    { revision: count, replies: list(bytes) },
    {
      snapshot: text,
      /**
       * True if no statement has read the database yet. The transaction is then not tied to
       * `revision`, and its next reads may see a later state.
       */
      isUnused: flag
    }
  )
})
export type Outcome = TypeOf<typeof outcome>

const plainKind = 16
const jointKind = 17

/**
 * The first byte of a reply if the server could decode the request. It must match
 * `services/machine/encoding/Reply.ts`.
 */
const understood = 0

/** Returns the codec of messages whose first byte is `kind`. `decode` throws for other bytes. */
export const codecOf = <T>(kind: number, format: Format<T>) => ({
  encode: (message: T): Uint8Array => {
    const out = new Output()
    out.byte(kind)
    format.write(out, message)
    return out.done()
  },
  decode: (encoded: Uint8Array): T =>
    encoded[0] === kind ? readWhole(format, new Input(encoded, 1)) : malformed("the kind is unknown")
})

const readWhole = <T>(format: Format<T>, input: Input): T => {
  const message = format.read(input)
  return input.left === 0 ? message : malformed("bytes follow the message")
}

const plain = codecOf(plainKind, command)
const joint = codecOf(jointKind, struct({ store: bytes, command }))

/**
 * Tells all servers that their leader is about to transfer the leadership, so that they verify the
 * checksums of their pages. It doesn't decode as a `Command`, so it changes nothing at any feature
 * level.
 */
export const transferNotice = Uint8Array.of(254)

export const isTransferNotice = (encoded: Uint8Array): boolean =>
  encoded.length === 1 && encoded[0] === transferNotice[0]

export const queries = codecOf(plainKind, query)
export const subscriptions = codecOf(plainKind, subscription)
export const exportHeads = codecOf(understood, struct({ revision: count, bytes: count }))
export const replies = codecOf(understood, outcome)
export const groups = codecOf(1, list(bytes))

export const encodeWork = (given: Work): Uint8Array => {
  const out = new Output()
  work.write(out, given)
  return out.done()
}

export const decodeWork = (encoded: Uint8Array): Work | undefined =>
  orUndefined(() => readWhole(work, new Input(encoded, 0)))

export const failed = (reason: Failure["reason"], message: string): Uint8Array =>
  replies.encode({ _tag: "Failed", reason, code: 0, position: 0, message })

/** The reply to a request that only releases before 0.7.0 send. */
export const oldClient: Uint8Array = failed(
  "Refused",
  "this client is too old for the servers; upgrade it to Titan 0.7.0 or later"
)

export const timeLimit = (limitMs: number): Uint8Array =>
  failed(
    "TimeLimit",
    `the statement took longer than ${limitMs} ms; add an index, use fewer rows at once, or raise statementMsMax`
  )

/** Returns the kind of a reply's outcome, which is its second byte. */
export const kindOf = (given: Outcome): number | undefined => replies.encode(given)[1]

export const doneKind = kindOf({ _tag: "Done", revision: 0, results: [] })
export const isWriteKind = kindOf({ _tag: "IsWrite" })
export const stoppedKind = kindOf({ _tag: "Stopped", reason: "Full", code: 0, message: "", position: 0, results: [] })
export const severalKind = kindOf({ _tag: "Several", revision: 0, replies: [] })

/** Fills in the revision of a reply that has 0 in its place, without decoding its rows. */
export const withRevision = (reply: Uint8Array, revision: number): Uint8Array => {
  if (reply[0] !== understood || (reply[1] !== doneKind && reply[1] !== severalKind)) return reply
  const head = replies.encode({ _tag: "Done", revision, results: [] })
  const whole = new Uint8Array(head.length + reply.length - 4)
  whole.set(head)
  whole.set(reply.subarray(0, 2))
  whole.set(reply.subarray(3), head.length - 1)
  return whole
}

/** Encodes a command. With `store`, it takes effect together with that command of the store. */
export const encodeCommand = (given: Command, store?: Uint8Array): Uint8Array =>
  store === undefined ? plain.encode(given) : joint.encode({ store, command: given })

/** Returns `undefined` instead of throwing for bytes that are no such message. */
export const orUndefined = <T>(decode: () => T): T | undefined => {
  try {
    return decode()
  } catch {
    return undefined
  }
}

export const decodeCommand = (encoded: Uint8Array): Command | undefined =>
  orUndefined(() => encoded[0] === jointKind ? joint.decode(encoded).command : plain.decode(encoded))

/** Returns the command of the store that a command contains, without reading the rest. */
export const storeCommandOf = (encoded: Uint8Array): Uint8Array | undefined =>
  encoded[0] === jointKind ? orUndefined(() => new Input(encoded, 1).bytes()) : undefined

/** Replaces the command of the store in a command that has one. The rest stays as it is. */
export const withStoreCommand = (encoded: Uint8Array, store: Uint8Array): Uint8Array => {
  const input = new Input(encoded, 1)
  const out = new Output()
  input.bytes()
  out.byte(jointKind)
  out.bytes(store)
  const head = out.done()
  const rest = encoded.subarray(encoded.length - input.left)
  const whole = new Uint8Array(head.length + rest.length)
  whole.set(head)
  whole.set(rest, head.length)
  return whole
}
