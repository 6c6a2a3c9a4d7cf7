import { assert, describe, it } from "@effect/vitest"
import { textCharactersMax, textsMax } from "../../../src/server/libsql/Limits.ts"
import { batch, codeOf, endingsOf, execute, insert, ok, post, resultOf, sequence, sharedServer } from "./hrana.ts"

const integer = (value: number | string) => ({ type: "integer", value: String(value) })

const store = (sql_id: number, sql: string) => ({ type: "store_sql", sql_id, sql })

describe("the requests of a stream", { tags: "slow" }, () => {
  const { open, stored } = sharedServer()

  it.each(["v2", "v3"])("%s answers each request of a pipeline, also after an error", async (version) => {
    const stream = open()
    const select = execute("select id, v + 1 as w from t")
    const requests = [execute(insert(7)), execute("selec"), select, { type: "close" }, execute(insert(8))]
    const { results = [], ...reply } = await stream.pipeline(requests, version)
    assert.deepStrictEqual(results.map(codeOf), ["ok", "SQLITE_ERROR", "ok", "ok", "STREAM_CLOSED"])
    assert.deepStrictEqual<unknown>(
      [results[0]?.response, results[2]?.response?.result, results[3]],
      [
        { type: "execute", result: { cols: [], rows: [], affected_row_count: 1, last_insert_rowid: "1" } },
        {
          cols: [{ name: "id", decltype: "INTEGER" }, { name: "w", decltype: null }],
          rows: [[integer(1), integer(8)]],
          affected_row_count: 0,
          last_insert_rowid: null
        },
        { type: "ok", response: { type: "close" } }
      ]
    )
    assert.deepStrictEqual<unknown>([reply, stream.baton], [{ status: 200, base_url: null }, null])
    assert.strictEqual(await stored(), "7")
    assert.isTrue((await fetch(`${stream.url}/${version}`)).ok)
  })

  it("a statement is refused if a comment hides its end after a carriage return", async () => {
    const stream = open()
    await stream.send(execute(insert(1)))
    for (const request of [execute, sequence]) {
      assert.strictEqual(codeOf(await stream.send(request("delete from t -- old\rwhere v = 2"))), "SQLITE_ERROR")
    }
    assert.strictEqual(await stored(), "1")
  })

  it("a statement without want_rows runs, and returns only its columns", async () => {
    const result = resultOf(await open().send(execute(`${insert(1)} returning v`, { want_rows: false })))
    assert.deepInclude(result, { cols: [{ name: "v", decltype: null }], rows: [], affected_row_count: 1 })
  })

  it("a step runs only if its condition holds, and a skipped step is neither ok nor an error", async () => {
    const error = (step: number) => ({ type: "error", step })
    const conditions: ReadonlyArray<readonly [object, boolean]> = [
      [ok(0), true],
      [ok(1), false],
      [ok(2), false],
      [ok(99), false],
      [error(0), false],
      [error(1), true],
      [error(2), false],
      [{ type: "not", cond: ok(1) }, true],
      [{ type: "and", conds: [ok(0), ok(1)] }, false],
      [{ type: "and", conds: [] }, true],
      [{ type: "or", conds: [ok(0), ok(1)] }, true],
      [{ type: "or", conds: [] }, false],
      [{ type: "is_autocommit" }, true]
    ]
    const stmt = { sql: "select 1" }
    const answer = await open().send(batch([
      { stmt },
      { stmt: { sql: "selec" } },
      { stmt, condition: ok(1) },
      ...conditions.map(([condition]) => ({ stmt, condition })),
      { stmt: { sql: "begin" } },
      { stmt, condition: { type: "is_autocommit" } }
    ]))
    const expected = conditions.map(([, holds]) => holds ? "ok" : "skipped")
    assert.deepStrictEqual(endingsOf(answer), ["ok", "SQLITE_ERROR", "skipped", ...expected, "ok", "skipped"])
  })

  it("a cursor has a line for each event, and its baton continues the transaction", async () => {
    const stream = open()
    const steps = ["begin", `${insert(5)} returning v`, insert(5)].map((sql) => ({ stmt: { sql } }))
    const skipped = { stmt: { sql: "rollback" }, condition: ok(2) }
    const { text } = await post(`${stream.url}/v3/cursor`, { baton: null, batch: { steps: [...steps, skipped] } })
    const [head, ...entries] = text.trimEnd().split("\n").map((line) => JSON.parse(line))
    assert.deepStrictEqual(entries, [
      { type: "step_begin", step: 0, cols: [] },
      { type: "step_end", affected_row_count: 0, last_insert_rowid: "0" },
      { type: "step_begin", step: 1, cols: [{ name: "v", decltype: null }] },
      { type: "row", row: [integer(5)] },
      { type: "step_end", affected_row_count: 1, last_insert_rowid: "1" },
      { type: "step_error", step: 2, error: { message: "UNIQUE constraint failed: t.v", code: "SQLITE_CONSTRAINT" } }
    ])
    stream.baton = head.baton
    await stream.run("commit")
    assert.strictEqual(await stored(), "5")
  })

  it("a script stops at its first error, and keeps the statements before it", async () => {
    const trigger = "create trigger more after insert on t when new.v = 1 begin insert into t (v) values (';'); end"
    const script = `${trigger}; -- a;\n${insert(1)}; select 1; ${insert(1)}; ${insert(2)}`
    assert.strictEqual(codeOf(await open().send(sequence(script))), "SQLITE_CONSTRAINT")
    assert.strictEqual(await stored(), "1 ;")
  })

  it.each([["outside", []], ["inside", ["begin"]]])("describe runs nothing, %s of a transaction", async (_, first) => {
    const stream = open()
    const described = async (sql: string): Promise<object> => resultOf(await stream.send({ type: "describe", sql }))
    await stream.run(...first)
    assert.deepStrictEqual(await described("select id from t where v in (?, :a, ?4, :a, '?')"), {
      params: [{ name: null }, { name: ":a" }, { name: null }, { name: "?4" }],
      cols: [{ name: "id", decltype: "INTEGER" }],
      is_explain: false,
      is_readonly: true
    })
    assert.deepInclude(await described(insert(1)), { cols: [], is_readonly: false })
    assert.deepInclude(await described("explain select 1"), { is_explain: true })
    assert.deepInclude(await described("commit"), { params: [], cols: [] })
    assert.strictEqual(codeOf(await stream.send({ type: "describe", sql: "select x" })), "SQLITE_ERROR")
    assert.deepStrictEqual(
      [await stream.rows("select v from t"), await stream.isAutocommit()],
      ["", first.length === 0]
    )
    await stream.send({ type: "close" })
  })

  it("a stored text serves the later requests of its stream, until it is closed", async () => {
    const stream = open()
    const use = { type: "execute", stmt: { sql_id: 3 } }
    await stream.send(store(3, insert("(select count(*) from t)")))
    const { results = [] } = await stream.pipeline([
      use,
      { type: "sequence", sql_id: 3 },
      { type: "describe", sql_id: 3 },
      store(3, "select 1"),
      execute("select 1", { sql_id: 3 }),
      { type: "close_sql", sql_id: 4 }
    ])
    assert.deepStrictEqual(results.map(codeOf), ["ok", "ok", "ok", "PROTOCOL_ERROR", "PROTOCOL_ERROR", "ok"])
    assert.strictEqual(codeOf(await open().send(use)), "PROTOCOL_ERROR")
    await stream.send({ type: "close_sql", sql_id: 3 })
    assert.deepStrictEqual([codeOf(await stream.send(use)), await stored()], ["PROTOCOL_ERROR", "0 1"])
  })

  it("stored texts are limited in number and size, and closing one makes room", async () => {
    const many = await open().pipeline(Array.from({ length: textsMax + 1 }, (_, i) => store(i, "select 1")))
    assert.deepStrictEqual(many.results?.slice(-2).map(codeOf), ["ok", "SQLITE_TOOBIG"])
    const full = store(1, " ".repeat(textCharactersMax))
    const long = await open().pipeline([full, store(2, " "), { type: "close_sql", sql_id: 1 }, store(2, " ")])
    assert.deepStrictEqual(long.results?.map(codeOf), ["ok", "SQLITE_TOOBIG", "ok", "ok"])
  })

  it("values keep their types in a read, a write and a transaction, and blobs have no padding", async () => {
    const args = [
      { type: "null" },
      ...[0, "9007199254740993", "-9223372036854775808"].map(integer),
      ...[2, -1.5, 1e300, 2 ** 60].map((value) => ({ type: "float", value })),
      { type: "text", value: "\ufeffa\0\"\u{1f600}" },
      ...["", "AP8", "AA", "AAAA"].map((base64) => ({ type: "blob", base64 }))
    ]
    const stream = open()
    const marks = args.map(() => "?").join()
    const rowsOf = async (sql: string) => resultOf(await stream.send(execute(sql, { args }))).rows
    assert.deepStrictEqual(await rowsOf(`values (${marks})`), [args])
    assert.deepStrictEqual(await rowsOf(`${insert(1)} returning ${marks}`), [args])
    await stream.run("begin")
    assert.deepStrictEqual(await rowsOf(`select ${marks}`), [args])
    await stream.run("commit")
    const blobs = [{ type: "blob", base64: "AP8=" }, { type: "blob" }]
    assert.strictEqual(await stream.rows("select quote(?), quote(?)", { args: blobs }), "X'00FF',X''")
  })

  it("infinity travels as a number that overflows", async () => {
    const body = `{"requests":[{"type":"execute","stmt":{"sql":"select -?","args":[{"type":"float","value":1e999}]}}]}`
    const { results } = JSON.parse((await post(`${open().url}/v3/pipeline`, body)).text)
    assert.deepStrictEqual(resultOf(results[0]).rows, [[{ type: "float", value: -Infinity }]])
  })

  it("parameters get values by position and by name, and a name wins", async () => {
    const named = (values: Record<string, number>) =>
      Object.entries(values).map(([name, value]) => ({ name, value: integer(value) }))
    const stream = open()
    const args = [1, 2, 3].map(integer)
    assert.strictEqual(await stream.rows("select ?2, ?, ?1, ?2", { args }), "2,3,1,2")
    assert.strictEqual(await stream.rows("select ?3", { args }), "3")
    assert.strictEqual(await stream.rows("select :a, ?, @b, :a, ?1", { args }), "1,2,3,1,1")
    assert.strictEqual(await stream.rows("select :a, ?, $b", { args, named_args: named({ b: 9 }) }), "1,2,9")
    assert.strictEqual(await stream.rows("select :a, @a, '$c'", { named_args: named({ a: 4, "@a": 5 }) }), "4,5,$c")
    for (const wrong of [[], args, [integer("9223372036854775808")]]) {
      assert.strictEqual(codeOf(await stream.send(execute(insert("?"), { args: wrong }))), "SQLITE_RANGE")
    }
    assert.strictEqual(await stored(), "")
  })
})
