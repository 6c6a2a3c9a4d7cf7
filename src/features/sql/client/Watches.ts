/**
 * Watches a table at any server, and goes on at another one after a failure. Each change arrives
 * exactly once, in order.
 *
 * A revision numbers one write command, which can contain several transactions. The server sends
 * the changed rows of a revision in one or more "pieces".
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { malformed } from "../../../layers/kv/client/StoreAccess.ts"
import * as Arguments from "../../../layers/kv/client/StoreArguments.ts"
import { Compacted } from "../../../layers/kv/client/StoreErrors.ts"
import { positionAfter, startAfter } from "../../../layers/kv/full-path/ResumePosition.ts"
import { Input } from "../../../layers/wire/MessageBytes.ts"
import type { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import { follow } from "../../../services/retries/Follow.ts"
import { untilAnswered, waitWarning, type Warn } from "../../../services/retries/Retry.ts"
import { type Position, StartBarrier } from "../../../services/retries/StartBarrier.ts"
import { events, kinds, type Run, type WatchEvent } from "../model/Changes.ts"
import type { Query } from "../model/Messages.ts"
import { type Value, value } from "../model/Values.ts"
import { type Access, unexpected } from "./Access.ts"
import { DatabaseError, fromFailure, type SqlFailure } from "./DatabaseError.ts"

/**
 * One change of one row. `before` and `after` have all columns, except virtual generated ones.
 *
 * @category models
 * @since 0.2.0
 */
export type Change<R = Record<string, Value>> =
  & {
    /**
     * The revision of the write. All changes of a transaction have the same one, and several
     * transactions can share it.
     */
    readonly revision: number
    /**
     * The position of this change. Pass it as `after` to resume a watch after it. A watch that
     * resumes in the middle of a transaction repeats that transaction.
     */
    readonly position: string
  }
  & (
    | { readonly type: "insert"; readonly before: undefined; readonly after: R }
    | { readonly type: "update"; readonly before: R; readonly after: R }
    | { readonly type: "delete"; readonly before: R; readonly after: undefined }
  )

/**
 * Options of a watch.
 *
 * @category options
 * @since 0.2.0
 */
export interface WatchOptions {
  /** The first revision to deliver. Default: the first one after the watch has started. */
  readonly from?: number | undefined
  /**
   * Starts after the change with this `position`. The watch fails with `Compacted` if the cluster
   * was restored since. With `from`, it does so only if the restore has lost that revision.
   */
  readonly after?: string | undefined
  /** Watches at the leader if possible, which learns of changes some milliseconds earlier. */
  readonly atLeader?: boolean | undefined
}

/**
 * The errors with which a watch can end.
 *
 * @category errors
 * @since 0.2.0
 */
export type WatchError = Compacted | SubscriptionFailed | SqlFailure

const watchProblem = (table: unknown, options: WatchOptions): string | undefined =>
  (typeof table === "string" ? undefined : "the first argument of watch must be the name of a table")
    ?? Arguments.flags(options, ["atLeader"])
    ?? KnownOptions.problem<WatchOptions>(options, { from: true, after: true, atLeader: true }, "a watch")
    ?? Arguments.wholeNumber("from", options.from)
    ?? (options.from !== undefined && options.after !== undefined ? "give either from or after, not both" : undefined)
    ?? (options.after !== undefined && beginningAfter(String(options.after)) === undefined
      ? `after must be the position of an earlier change, such as "42@…", but is ${JSON.stringify(options.after)}`
      : undefined)

interface Piece extends Run {
  readonly columns: ReadonlyArray<string>
  /** True if no further piece has this revision. */
  isLast: boolean
  /** True if this piece ends a transaction, in a revision that has several transactions. */
  isEnd: boolean
  /** The number of earlier transactions in this revision that have changed the table. */
  readonly ended: number
}

/**
 * Splits a position into an optional prefix `count:` and the rest. A position in the middle of a
 * revision has the prefix, which counts the delivered transactions of that revision.
 */
const withinRevision = /^(?:(\d{1,4}):)?([^]*)$/

interface Beginning {
  readonly from: number
  readonly clusterId?: string | undefined
  readonly ended?: number
}

const beginningAfter = (position: string): Beginning | undefined => {
  const [, ended = "0", rest = ""] = withinRevision.exec(position) ?? []
  const start = startAfter(rest)
  return start && { from: start.from ?? 0, clusterId: start.clusterId, ended: Number(ended) }
}

/** The progress of one watch, over all its connections. */
class Cursor {
  /** The first revision that has not been delivered yet. */
  from: number
  clusterId: string | undefined
  /**
   * The pieces of a revision that hasn't arrived completely. They aren't delivered yet, because
   * after a reconnect another server may send the revision's rows in another order.
   */
  #held: Array<Piece> = []
  readonly #beginning: Beginning

  constructor(beginning: Beginning) {
    this.#beginning = beginning
    this.from = beginning.from
    this.clusterId = beginning.clusterId
  }

  #hold(run: Run, columns: ReadonlyArray<string>): void {
    const last = this.#held.at(-1)
    const previous = last?.revision === run.revision ? last : undefined
    if (previous !== undefined) previous.isLast = false
    const ended = previous === undefined ? 0 : previous.ended + Number(previous.isEnd)
    this.#held.push({ ...run, columns, ended, isLast: true, isEnd: false })
  }

  #positionAfter({ ended, isEnd, isLast, revision }: Piece, isLastRow: boolean): string {
    if (isLast && isLastRow) return positionAfter(revision, this.clusterId)
    const count = ended + Number(isEnd && isLastRow)
    return (count === 0 ? "" : `${count}:`) + positionAfter(revision - 1, this.clusterId)
  }

  /**
   * Adds an event from the server, and returns the pieces of the revisions that are complete with
   * it.
   */
  accept(event: WatchEvent): ReadonlyArray<Piece | Compacted> {
    if (event._tag === "Compacted") return [new Compacted({ revision: event.revision })]
    if (event._tag === "Started") {
      this.clusterId = event.clusterId
      this.#held = []
      return []
    }
    for (const { columns, runs } of event.sections) {
      const last = this.#held.at(-1)
      if (runs.length === 0 && last !== undefined) last.isEnd = true
      for (const run of runs) if (run.revision >= this.from) this.#hold(run, columns)
    }
    this.from = Math.max(this.from, event.reached + 1)
    const complete = this.#held.splice(0, this.#held.findLastIndex(({ revision }) => revision < this.from) + 1)
    const { ended = 0, from } = this.#beginning
    return complete.filter((piece) => piece.revision > from || piece.ended >= ended).map((piece) =>
      piece.rows.length === 0 ? new Compacted({ revision: piece.revision }) : piece
    )
  }

  changesOf(piece: Piece): Array<Change> {
    const { columns, revision, rows } = piece
    const input = new Input(rows, 0)
    const row = (): Record<string, Value> => Object.fromEntries(columns.map((name) => [name, value.read(input)]))
    const changes: Array<Change> = []
    while (input.left > 0) {
      const type = kinds[input.byte()]
      const before = type === "insert" ? undefined : row()
      const after = type === "delete" ? undefined : row()
      const position = this.#positionAfter(piece, input.left === 0)
      changes.push({ type, revision, before, after, position } as Change)
    }
    return changes
  }
}

const changesFrom = (
  access: Access,
  table: string,
  cursor: Cursor,
  { atLeader }: WatchOptions
): Stream.Stream<Change, WatchError> =>
  follow({
    connect: () => {
      const { clusterId, from } = cursor
      const position = clusterId === undefined ? { from } : { from, clusterId }
      return access.subscribe({ _tag: "Watch", table, ...position }, { atLeader })
    },
    read: (messages) => Stream.flatMap(messages, (message) => decoded(cursor, cursor.accept(events.decode(message))))
  })

/** The bytes of rows that are decoded together. */
const decodeBytes = 64 << 10

const decoded = (cursor: Cursor, pieces: ReadonlyArray<Piece | Compacted>): Stream.Stream<Change, Compacted> =>
  Stream.flattenIterable(Stream.unfold(0, (first) => {
    let at = first
    let bytes = 0
    let piece = pieces[first]
    if (piece === undefined) return Effect.undefined
    if (piece instanceof Compacted) return Effect.fail(piece)
    const changes: Array<Array<Change>> = []
    for (; piece !== undefined && !(piece instanceof Compacted) && bytes < decodeBytes; piece = pieces[++at]) {
      changes.push(cursor.changesOf(piece))
      bytes += piece.rows.length
    }
    return Effect.succeed([changes.flat(), at] as const)
  }))

const lookUp = "select name, type from pragma_table_list where schema = 'main' and name = ? collate nocase"

const noTable = (table: string, type: Value | undefined, problem = "no such table"): DatabaseError =>
  new DatabaseError({
    reason: "Statement",
    message: type === undefined
      ? `cannot watch ${table}: ${problem}. Check the name, or create the table first`
      : `cannot watch ${table}: views, virtual tables and internal tables have no changes. Watch an ordinary table`
  })

const migrationPollMs = 250

/** Waits while the leader has migrations to apply, which may create the missing table. */
const untilMigrated = (access: Access, table: string, warn: Warn): Effect.Effect<void, SqlFailure> => {
  const statement = { sql: `select 1 from "${table.replaceAll("\"", "\"\"")}" limit 0`, values: [] }
  return Effect.flatMap(
    untilAnswered(access.ask({ _tag: "Read", statement }), warn),
    (outcome) => {
      if (outcome._tag !== "Failed") return Effect.void
      // The table is missing, and no migration is pending. Pass on the server's message, because it
      // names the migration that has failed, if there is one.
      if (outcome.reason === "Statement") return Effect.fail(noTable(table, undefined, outcome.message))
      if (outcome.reason !== "Migration") return Effect.void
      return Effect.andThen(warn(outcome), () => Effect.delay(untilMigrated(access, table, warn), migrationPollMs))
    }
  )
}

/**
 * Runs a query. Returns the first row of its result, and `next`, the first revision that the query
 * hasn't seen.
 */
const ask = (
  access: Access,
  query: Query
): Effect.Effect<{ readonly row: ReadonlyArray<Value>; readonly next: number }, SqlFailure> =>
  Effect.flatMap(Effect.suspend(() => access.ask(query)), (outcome) => {
    if (outcome._tag === "Failed") return Effect.fail(fromFailure(outcome))
    if (outcome._tag !== "Done") return unexpected(outcome)
    return Effect.succeed({ row: outcome.results[0]?.rows[0] ?? [], next: outcome.revision + 1 })
  })

/**
 * Returns the watch functions of a database, and a wrapped `access`. Its writes wait for watches
 * that are still starting, so that those watches don't miss them.
 */
export const make = (access: Access) => {
  const starts = new StartBarrier()
  const present = Effect.map(ask(access, { _tag: "Revision" }), ({ next }) => next)
  const open = Effect.fnUntraced(function*(
    table: string,
    options: WatchOptions,
    start: Effect.Effect<Position, SqlFailure>
  ): Effect.fn.Return<Stream.Stream<Change, WatchError>, SqlFailure> {
    const warn = waitWarning("a watch")
    const read = ask(access, { _tag: "Read", statement: { sql: lookUp, values: [table] } })
    const find = untilAnswered(starts.fix(read, ({ next }) => next), warn)
    let found = yield* find
    if (found.row.length === 0) found = yield* Effect.andThen(untilMigrated(access, table, warn), find)
    const [name, type] = found.row
    if (type !== "table" || /^(?:sqlite_|_titan)/.test(String(name))) return yield* noTable(table, type)
    const position = options.after === undefined ? undefined : beginningAfter(options.after)
    return changesFrom(access, String(name), new Cursor(position ?? { from: (yield* start) ?? 0 }), options)
  })
  const startWatch = <R>(table: string, options: WatchOptions = {}) =>
    Effect.suspend((): Effect.Effect<Stream.Stream<Change<R>, WatchError>> => {
      const problem = watchProblem(table, options)
      if (problem !== undefined) return Effect.succeed(Stream.fail(malformed(problem)))
      const changes = (start: Effect.Effect<Position, SqlFailure>) =>
        Stream.unwrap(open(table, options, start)) as Stream.Stream<Change<R>, WatchError>
      return options.from === undefined && options.after === undefined
        ? Effect.map(starts.begin(present), changes)
        : Effect.succeed(changes(Effect.succeed(options.from)))
    })
  const run: Access["run"] = starts.holding(present, access.run)
  return {
    access: { ...access, run },
    startWatch,
    watch: <R>(table: string, options?: WatchOptions) => Stream.unwrap(startWatch<R>(table, options))
  }
}
