/**
 * Interleaves the statements of several connections, on Titan and on one SQLite file in WAL mode.
 * A statement that finds the file locked waits on Titan, and is compared once the lock is free.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { join } from "node:path"
import type * as Service from "../../src/features/sql/client/Service.ts"
import { beginDeferred } from "../../src/features/sql/client/Transactions.ts"
import { DatabaseSync } from "../../src/features/sql/model/Sqlite.ts"
import type { Stream } from "../../src/server/libsql/Stream.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import * as Simulated from "../server/libsql/simulated.ts"

type Kind = "libSQL" | "Titan"
type Execute = (sql: string) => Effect.Effect<unknown, { readonly message: string }>

interface Pair {
  readonly kind: Kind
  readonly file: DatabaseSync
  readonly titan: Execute
  /** SQLite ignores the pragma in a transaction, but Titan obeys it. */
  lacksForeignKeys?: boolean
}

const schema = `
  create table parent (id integer primary key, name unique, amount default 0 check (amount < 4));
  create table note (parent references parent deferrable initially deferred);
  create table child (id integer primary key autoincrement, parent references parent on delete cascade)`

const below = (count: number): number => Math.floor(Math.random() * count)
const oneOf = <A>(...all: ReadonlyArray<A>): A => all[below(all.length)] as A

const contents = [
  "select id, name, amount from parent order by id",
  "select * from child order by id",
  "select * from note"
]

const unusualReads = ["pragma user_version", "pragma table_info(note)", "select 'changes (', count(*) from note"]

const extra = "select name from sqlite_schema where name = 'extra'"

const read = (): string =>
  oneOf(...contents, `select count(*) from parent where name < ${below(12)}`, oneOf(...unusualReads, extra))

const write = (): string =>
  oneOf(
    oneOf(...conditional),
    `insert into parent (name) values (${below(12)}) returning id`,
    `insert into parent (name) values (${below(12)}), (${below(12)}) returning id`,
    `insert into child (parent) values ((select max(id) from parent) - ${below(4)}) returning id`,
    `update parent set amount = amount + 1 where name > ${below(12)} returning id, amount`,
    `delete from parent where name % 4 = ${below(4)} returning id`
  )

const resultBytesMax = 1_100_000

const withoutForeignKeys = "pragma foreign_keys = off"

/** Only Titan limits results. The file takes the lock for such a write, and changes nothing. */
const tooLarge = `insert into parent (name) values (null) returning zeroblob(${resultBytesMax})`

/** Titan takes the lock for these even if they find nothing to do, so the file does too. */
const conditional = ["create table if not exists extra as select count(*) from parent", "drop table if exists extra"]

const rare = ["insert into note values (-1)", "delete from note", tooLarge, tooLarge, withoutForeignKeys]

/** Titan's client refuses the pragma, and must keep the transaction as SQLite does. */
const refusedPragma = /^foreign keys are always on.*/

const draw = (pair: Pair): string => {
  const { file, kind } = pair
  pair.lacksForeignKeys = pair.lacksForeignKeys === true && file.isTransaction
  if (pair.lacksForeignKeys) return oneOf(read(), "insert into parent (name) values (null) returning id", "rollback")
  const savepoint = `${oneOf("savepoint", "savepoint", "release", "rollback to")} ${oneOf("a", "b")}`
  const failing = oneOf("selec", "select missing from parent", "insert into missing values (1)")
  if (file.isTransaction) {
    return oneOf(read(), read(), write(), write(), oneOf(...rare), savepoint, oneOf(failing, "rollback"), "commit")
  }
  if (kind === "Titan") return oneOf(read(), read(), write(), "begin immediate", "begin")
  const begin = `begin ${oneOf("", "deferred", "immediate", "exclusive", "transaction readonly")}`
  return oneOf(read(), write(), begin, begin, begin, oneOf(savepoint, failing, "commit"))
}

const overLibsql = (stream: Stream): Execute => (sql) => Effect.map(Simulated.execute(stream, sql), ({ rows }) => rows)

const withClient = (shop: Service.Database): Execute => {
  let open: Service.OpenTransaction | undefined
  return Effect.fnUntraced(function*(sql) {
    if (sql === "begin immediate") open = yield* shop.begin
    else if (sql === "begin") open = yield* beginDeferred(shop)
    else if (open !== undefined && (sql === "commit" || sql === "rollback")) {
      const ended = open[sql]
      open = undefined
      yield* ended
    } else return (yield* open?.all(sql) ?? shop.all(sql)).map((row) => Object.values(row))
    return []
  })
}

const locked = "locked"
const outdated = "outdated"

/** Returns the rows as JSON, or the error's message. */
const onFile = (file: DatabaseSync, sql: string): string => {
  if (!file.isTransaction) file.exec(`pragma query_only = ${sql.endsWith("readonly")}`)
  try {
    if (sql === tooLarge || conditional.includes(sql)) file.exec("delete from parent where 0")
    if (sql === tooLarge) return "too large"
    return JSON.stringify(file.prepare(sql).all().map((row) => Object.values(row)))
  } catch (error) {
    const { errcode, message } = Object(error)
    return errcode === 5 ? locked : errcode === 517 ? outdated : message
  }
}

const onTitan = ({ titan }: Pair, sql: string): Effect.Effect<string> =>
  Effect.match(titan(sql), {
    onSuccess: (rows) => JSON.stringify(rows),
    onFailure: ({ message }) =>
      message.includes(`${resultBytesMax} bytes`)
        ? "too large"
        : message.replace("not applied: ", "").replace(refusedPragma, "[]")
  })

const interleave = Effect.fnUntraced(function*(pairs: ReadonlyArray<Pair>, hasWriter: () => boolean) {
  const history: Array<string> = []
  const pausesMs = [1500, 6000, 1500, 1500, 6000]
  let waiter: { readonly pair: Pair; readonly sql: string; readonly fiber: Fiber.Fiber<string> } | undefined
  const compare = (answer: Effect.Effect<string>, expected: string): Effect.Effect<void> =>
    Effect.map(
      Effect.timeoutOrElse(answer, { duration: 500, orElse: () => Effect.succeed("waits") }),
      (actual) => assert.strictEqual(actual, expected, history.slice(-25).join("\n"))
    )
  const step = Effect.fnUntraced(function*(pair: Pair, sql: string): Effect.fn.Return<void> {
    const expected = onFile(pair.file, sql)
    pair.lacksForeignKeys ||= sql === withoutForeignKeys && pair.kind === "libSQL"
    // A failed `commit()` of Titan's client ends its transaction.
    if (pair.kind === "Titan" && sql === "commit" && pair.file.isTransaction) pair.file.exec("rollback")
    history.push(`${pairs.indexOf(pair)}: ${sql} -> ${expected}`)
    // Titan may go on here, if the rows that the transaction has read are unchanged.
    if (expected === outdated) return yield* step(pair, "rollback")
    // A read-only stream takes no lock, so it allows those that find nothing to do.
    if (conditional.includes(sql) && expected.includes("readonly")) return
    // A stream compiles a write only under the lock, so its mistake is reported later.
    if (sql.includes("into missing") && pair.kind === "libSQL" && hasWriter()) return
    if (expected !== locked) yield* compare(onTitan(pair, sql), expected)
    else if (waiter === undefined && !pair.file.isTransaction) {
      waiter = { pair, sql, fiber: yield* Effect.forkChild(onTitan(pair, sql)) }
      yield* Effect.sleep((below(3) === 0 && pausesMs.pop()) || 10)
    }
    if (waiter === undefined) return
    if (hasWriter()) return assert.isUndefined(waiter.fiber.pollUnsafe(), history.slice(-25).join("\n"))
    yield* compare(Fiber.join(waiter.fiber), onFile(waiter.pair.file, waiter.sql))
    waiter = undefined
  })
  for (let i = 0; i < 500; i++) {
    const pair = oneOf(...pairs.filter((one) => one !== waiter?.pair))
    yield* step(pair, draw(pair))
  }
  for (const pair of [...pairs, ...pairs]) if (pair.file.isTransaction) yield* step(pair, "rollback")
  for (const pair of pairs) for (const sql of contents) yield* step(pair, sql)
})

const check = Effect.fnUntraced(function*(kinds: ReadonlyArray<Kind>) {
  const { directory, open, shop } = yield* Simulated.startWith({ statementBytesMax: resultBytesMax })
  const connect = Effect.acquireRelease(
    Effect.sync(() => new DatabaseSync(join(directory, "plain.db"))),
    (file) => Effect.sync(() => file.close())
  )
  const probe = yield* connect
  probe.exec(`pragma journal_mode = wal; ${schema}`)
  const hasWriter = (): boolean => {
    if (onFile(probe, "begin immediate") === locked) return true
    probe.exec("rollback")
    return false
  }
  const pairs: Array<Pair> = []
  for (const kind of kinds) {
    const file = yield* connect
    file.exec("pragma synchronous = off; select * from parent")
    pairs.push({ kind, file, titan: kind === "Titan" ? withClient(shop) : overLibsql(open()) })
  }
  yield* TestCluster.whileTimePasses(Effect.andThen(shop.migrate(schema), interleave(pairs, hasWriter)))
})

describe("several connections get the rows and errors of one SQLite file", () => {
  it.effect.each([1, 2])("over libSQL, run %i", () => check(["libSQL", "libSQL", "libSQL", "libSQL"]))

  it.effect("with Titan's client", () => check(["Titan", "Titan", "Titan"]))

  it.effect("with both", () => check(["libSQL", "libSQL", "Titan", "Titan"]))
})
