/**
 * Applies the missing migrations of a database through an ordinary client. Each migration and the
 * insert of its row into `titan_migrations` form one command. So if several servers try the same
 * migration, the table's primary key lets only one succeed.
 */
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Backoff from "../../../../services/time/Backoff.ts"
import { detailOf, type SqlFailure } from "../../client/DatabaseError.ts"
import type { Database } from "../../client/Service.ts"
import { fromStatement } from "../../model/SqlText.ts"
import { commentProblem } from "../../model/StatementSplitter.ts"
import { isBefore, type Migration } from "./MigrationFiles.ts"

/** A failure that no retry can fix. The message names the file, and says what to do. */
export class MigrationFailed extends Data.TaggedError("MigrationFailed")<{ readonly message: string }> {}

export interface Parts {
  /** Reaches the leader. */
  readonly cluster: Database
  /** Reads this server's copy, so that success means that the tables exist here. */
  readonly local: Database
  /** Gets the reason whenever an attempt has to be repeated. */
  readonly onDelay?: (reason: string) => void
}

/** The checksums of the applied migrations, by name. */
type Applied = ReadonlyMap<string, string>

const createTable = `create table if not exists titan_migrations (
  name text primary key, checksum text not null, applied_at text not null default current_timestamp
)`

/** The position of the insert into `titan_migrations` among the statements of a migration. */
const rowPosition = 1

const readApplied = Effect.fnUntraced(function*(local: Database, consistency: "stale" | "follower") {
  // Check that the table exists before reading it. A query for a missing table would wait for the
  // migrations (`MigrationGate.ts`), which are waiting for this query.
  const table = yield* local.get("select 1 from sqlite_schema where name = 'titan_migrations'", [], { consistency })
  const rows = table === undefined ? [] : yield* local.all<Pick<Migration, "name" | "checksum">>(
    "select name, checksum from titan_migrations",
    [],
    { consistency }
  )
  return new Map(rows.map(({ checksum, name }) => [name, checksum])) as Applied
})

const literal = (text: string): string => `'${text.replaceAll("'", "''")}'`

/**
 * Returns an error message if a migration was changed or renamed after it was applied. An applied
 * migration that this server doesn't know is no error.
 */
const mismatch = (all: ReadonlyArray<Migration>, applied: Applied): string | undefined => {
  const names = new Set(all.map(({ name }) => name))
  const unknown = new Map([...applied].flatMap(([name, checksum]) => names.has(name) ? [] : [[checksum, name]]))
  for (const { checksum, name, source } of all) {
    const earlier = applied.has(name) ? undefined : unknown.get(checksum)
    if (earlier !== undefined) {
      return `the migration ${source} was applied under the name ${earlier}. Give it that name again, or run this with titan sql: `
        + `update titan_migrations set name = ${literal(name)} where name = ${literal(earlier)}`
    }
    if ((applied.get(name) ?? checksum) === checksum) continue
    return `the migration ${source} was changed after it was applied. Restore it, and put the change into a new `
      + `migration. If the database needs no change, run this with titan sql: `
      + `update titan_migrations set checksum = ${literal(checksum)} where name = ${literal(name)}`
  }
  return undefined
}

const isFinal = (error: SqlFailure): boolean => {
  if (error._tag === "Malformed") return error.reason === "Unencodable"
  if (error._tag !== "DatabaseError") return error._tag === "TooLarge"
  // A timeout is the migration's fault only if the error has the `position` of a statement.
  // Otherwise the server has changed or was busy, so another attempt can help.
  if (error.reason === "TimeLimit") return error.position !== undefined
  return !["NoDatabase", "Conflict", "Migration"].includes(error.reason)
}

/** The longest pause between two attempts. */
const pauseMsMax = 1000
const firstWarningMs = 20_000
const nextWarningMs = 60_000

/**
 * Repeats a request until it succeeds, or fails in a way that no retry can fix. In that case,
 * `failure` turns the reason into the message of `MigrationFailed`.
 */
const persist = Effect.fnUntraced(function*<A>(
  { onDelay }: Parts,
  request: Effect.Effect<A, SqlFailure>,
  failure: (reason: string) => string
) {
  let warnAtMs = (yield* Clock.currentTimeMillis) + firstWarningMs
  for (let pauses = 0;; pauses++) {
    const result = yield* Effect.result(request)
    if (result._tag === "Success") return result.success
    const problem = detailOf(result.failure)
    if (isFinal(result.failure)) return yield* new MigrationFailed({ message: failure(problem) })
    onDelay?.(problem)
    const nowMs = yield* Clock.currentTimeMillis
    if (nowMs >= warnAtMs) {
      warnAtMs = nowMs + nextWarningMs
      yield* Effect.annotateLogs(Effect.logWarning("cannot apply migrations yet, and keeps trying"), { problem })
    }
    yield* Effect.sleep(Backoff.pauseMs({ firstMs: 25, longestMs: pauseMsMax }, pauses))
  }
})

const applyOne = (parts: Parts, { checksum, name, script, source }: Migration, applied: Applied) => {
  const row = { sql: "insert into titan_migrations (name, checksum) values (?, ?)", values: [name, checksum] }
  const later = [...applied.keys()].find((other) => isBefore(name, other))
  const line = later === undefined
    ? Effect.logInfo("applied a migration")
    : Effect.logWarning(`applied a migration after ${later}, although a new database would run it before that one`)
  const attempt = parts.cluster.migrate(script, [{ sql: createTable }, row]).pipe(
    Effect.andThen(Effect.annotateLogs(line, { migration: source })),
    // Count a duplicate row in `titan_migrations` as success. Either another server has applied the
    // migration first, or an earlier attempt with an unknown outcome has.
    Effect.catchIf(
      (error) => error._tag === "DatabaseError" && error.reason === "Constraint" && error.position === rowPosition,
      () => Effect.void
    )
  )
  return persist(
    parts,
    attempt,
    (reason) => `the migration ${source} has failed, and changed nothing: ${reason}. Correct it`
  )
}

const isEmpty = ({ script }: Migration): boolean => fromStatement(script) === "" && commentProblem(script) === undefined

/** Succeeds when this server's copy has all migrations. Waits for as long as the cluster needs. */
export const apply = Effect.fnUntraced(function*(parts: Parts, given: ReadonlyArray<Migration>) {
  const read = (consistency: "stale" | "follower") =>
    persist(
      parts,
      readApplied(parts.local, consistency),
      (reason) => `cannot read titan_migrations: ${reason}. Repair it`
    )
  // Don't record empty files as applied. Tools create them for people to fill in later, and the
  // recorded checksum would then make the filled file count as changed.
  for (const { source } of given.filter(isEmpty)) {
    yield* Effect.annotateLogs(Effect.logWarning("skips a migration that has no statements"), { migration: source })
  }
  // After a restart, this server's copy usually has all migrations. Check it with a stale read
  // first, which needs no leader.
  const known = yield* read("stale")
  if (given.every((one) => known.has(one.name) ? known.get(one.name) === one.checksum : isEmpty(one))) return
  const sent = new Set<Migration>()
  for (;;) {
    const applied = yield* read("follower")
    const all = given.filter((one) => applied.has(one.name) || !isEmpty(one))
    const next = all.find(({ name }) => !applied.has(name))
    const message = next !== undefined && sent.has(next)
      ? `a migration has removed the row of ${next.source} from titan_migrations. Insert it again`
      : mismatch(all, applied)
    if (message !== undefined) return yield* new MigrationFailed({ message })
    if (next === undefined) return
    sent.add(next)
    yield* applyOne(parts, next, applied)
  }
})
