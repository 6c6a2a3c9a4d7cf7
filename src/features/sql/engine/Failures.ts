/** Tells errors that a statement has caused from errors of the host, such as a full disk. */
import { propertiesOf } from "../../../support/Properties.ts"
import type { Failure, FailureKind } from "../model/Messages.ts"

/** A statement that Titan refuses. */
export class Refusal extends Error {
  readonly reason: Failure["reason"]
  readonly kind: FailureKind | undefined

  constructor(reason: Failure["reason"], message: string, kind?: FailureKind) {
    super(message)
    this.reason = reason
    this.kind = kind
  }
}

export const missingRow = (table: unknown, parent: unknown): Refusal =>
  new Refusal("Constraint", `a row of ${table} refers to a missing row of ${parent}`)

/**
 * Thrown when a call to SQLite exceeds its time limit in a test cluster. It aborts the whole call,
 * as a real server does by killing SQLite's process. See `ThreadTimeLimit.ts`.
 */
export class TimeLimitReached extends Error {}

/** SQLite's primary result codes for faults of a statement or its data. */
const reasonsByCode: Readonly<Record<number, Failure["reason"]>> = {
  1: "Statement",
  6: "Statement",
  18: "Limit",
  19: "Constraint",
  20: "Constraint",
  23: "Refused",
  25: "Statement"
}

/**
 * SQLite's code for a corrupt virtual table. It counts as the statement's fault and not as damage
 * of the file, because SQL can make a full-text index inconsistent, equally on every server.
 */
const corruptVirtualTable = 267
const inconsistent =
  "the index of a virtual table doesn't match its rows; for fts5, run insert into NAME (NAME) values ('rebuild')"

/** SQLite's code for a full disk. It also has this code for a table that has run out of rowids. */
export const fullCode = 13

export const exhausted =
  "a table has used up its rowids or segments; lower its number in sqlite_sequence, or optimize it"

/** SQLite's extended codes for a failed sync of a file, and of a directory. */
export const syncCodes: ReadonlySet<number> = new Set([1034, 1290])

/** Returns SQLite's extended result code, or 0 for another error. */
export const codeOf = (error: unknown): number => Number(propertiesOf(error).errcode ?? 0)

/**
 * Returns the failure of the statement at `position`. Throws errors that other servers may not
 * get, such as a full disk, because they must not become the result of a command.
 */
export const toFailure = (error: unknown, position: number): Failure => {
  if (error instanceof Refusal) {
    const { kind, message, reason } = error
    return { reason, code: 0, message, position, ...(kind && { kind }) }
  }
  if (!(error instanceof Error)) throw error
  const code = codeOf(error)
  // A wrong name of a parameter is the statement's fault too. Node detects it, not SQLite, so the
  // error has no code of SQLite.
  const isOfNode = Reflect.get(error, "code") === "ERR_INVALID_STATE" && /named parameter/.test(error.message)
  const reason = isOfNode || code === corruptVirtualTable ? "Statement" : reasonsByCode[code & 0xff]
  if (reason === undefined) throw error
  const message = code === corruptVirtualTable ? `${inconsistent} (${error.message})` : error.message
  return { reason, code, message, position }
}
