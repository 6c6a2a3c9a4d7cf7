/**
 * Records of the requests that clients of a key-value store made, with their answers. As text, a
 * history is JSON lines with one request a line: the program that runs the workload writes it, and
 * `KeyValueModel.check` or another program reads it.
 *
 * A client waits for each answer before it makes the next request. A client that gives up on a
 * request continues under a new client number, because that request may still be pending.
 */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { Revision } from "../../layers/kv/model/Limits.ts"

/**
 * The store's answer to a request, with values as text. A request that fails without taking effect
 * has no `Output`, and is recorded with `ok: false`.
 */
export const Output = Schema.TaggedUnion({
  Written: { revision: Revision },
  Deleted: { revision: Revision, deleted: Schema.Boolean },
  RevisionMismatch: { revision: Revision },
  Found: { value: Schema.String, revision: Revision, version: Schema.Int },
  Missing: { revision: Revision }
})

/** The values of the schema {@link Output}. */
export type Output = typeof Output.Type

const answersOf = {
  put: ["Written", "RevisionMismatch"],
  delete: ["Deleted", "RevisionMismatch"],
  get: ["Found", "Missing"]
} as const

interface Fields {
  readonly op: keyof typeof answersOf
  readonly value: string | null
  readonly expected: number | null
  readonly ok: boolean | null
  readonly output: Output | null
  readonly call: number
  readonly return: number | null
}

/** Describes how the fields of a record contradict each other, or returns `undefined`. */
const recordProblem = (record: Fields): string | undefined => {
  const { expected, ok, op, output, value } = record
  const answers: ReadonlyArray<string> = answersOf[op]
  if (op === "put" && value === null) return "a put must have a value"
  if (op !== "put" && value !== null) return `a ${op} must not have a value`
  if (op === "get" && expected !== null) return "a get must not have a condition"
  if (ok !== true && output !== null) return "only a request with ok: true may have an output"
  if (ok === true && (output === null || record.return === null)) {
    return "a request with ok: true must have an output and a return"
  }
  if (output !== null && !answers.includes(output._tag)) return `the output of a ${op} must be ${answers.join(" or ")}`
  if (output?._tag === "RevisionMismatch" && expected === null) {
    return "only a request with a condition can get a RevisionMismatch"
  }
  if (record.return !== null && record.return < record.call) return "a request must not return before its call"
  return undefined
}

/** One request of one client. Times are whole nanoseconds on one clock. */
export const Recorded = Schema.Struct({
  client: Schema.Int,
  op: Schema.Literals(["put", "delete", "get"]),
  key: Schema.String,
  /** The value that a put writes. */
  value: Schema.NullOr(Schema.String),
  /** The `ifRevision` of a conditional put or delete. */
  expected: Schema.NullOr(Revision),
  /** true: answered; false: certainly not applied; null: unknown. */
  ok: Schema.NullOr(Schema.Boolean),
  output: Schema.NullOr(Output),
  call: Schema.Int,
  return: Schema.NullOr(Schema.Int)
}).check(Schema.makeFilter(recordProblem))

/** The values of the schema {@link Recorded}. */
export type Recorded = typeof Recorded.Type

/** A line of the text is not a valid record. `line` counts from 1. */
export class BadLine extends Schema.TaggedError<BadLine>()("BadLine", {
  line: Schema.Int,
  message: Schema.String
}) {}

const decode = Schema.decodeUnknownResult(Schema.fromJsonString(Recorded))

/**
 * Encodes records as JSON lines. Every line ends with a newline, and its fields are always in the
 * same order.
 */
export const toJsonLines = (history: Iterable<Recorded>): string => {
  let text = ""
  for (const { call, client, expected, key, ok, op, output, return: end, value } of history) {
    text += JSON.stringify({ client, op, key, value, expected, ok, output, call, return: end }) + "\n"
  }
  return text
}

/**
 * Decodes JSON lines. Fails at the first line that is not a valid record.
 *
 * Empty lines are skipped. An unknown field is an error.
 */
export const parseJsonLines = (text: string): Result.Result<ReadonlyArray<Recorded>, BadLine> => {
  const history: Array<Recorded> = []
  for (const [i, line] of text.split("\n").entries()) {
    if (line.trim() === "") continue
    const decoded = decode(line, { onExcessProperty: "error" })
    if (Result.isFailure(decoded)) {
      return Result.fail(new BadLine({ line: i + 1, message: `line ${i + 1}: ${decoded.failure.message}` }))
    }
    history.push(decoded.success)
  }
  return Result.succeed(history)
}

/**
 * Groups the records by key. Leaves out records without information: requests that were certainly
 * not applied, and reads without an answer.
 */
export const byKey = (history: Iterable<Recorded>): ReadonlyMap<string, ReadonlyArray<Recorded>> => {
  const keys = new Map<string, Array<Recorded>>()
  for (const record of history) {
    if (record.ok === false || (record.ok === null && record.op === "get")) continue
    const records = keys.get(record.key)
    if (records === undefined) keys.set(record.key, [record])
    else records.push(record)
  }
  return keys
}
