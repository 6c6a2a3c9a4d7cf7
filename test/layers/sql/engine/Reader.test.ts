import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { expect, it, onTestFinished } from "vitest"
import { passedOver, perform } from "../../../../src/layers/sql/engine/Calls.ts"
import { Reader } from "../../../../src/layers/sql/engine/Reader.ts"
import { Writer } from "../../../../src/layers/sql/engine/Writer.ts"
import { encodeCommand } from "../../../../src/layers/sql/model/Messages.ts"

const workOf = (sql: string) => ({ timeMs: 0, seed: new Uint8Array(16), statements: [{ sql, values: [] }] })

const open = () => {
  const directory = mkdtempSync(join(tmpdir(), "titan-sql-"))
  const path = join(directory, "shop.db")
  const writer = new Writer({ path, isFrozen: false })
  const apply = (sql: string, store?: Uint8Array) => {
    const { revision, schema } = writer.state()
    const command = encodeCommand({ _tag: "Write", work: workOf(sql), proof: { schema, sqlite: 0 } }, store)
    return writer.apply([{ index: revision + 1, term: 1, command }], revision, 0)
  }
  apply("create table t (id integer primary key)")
  const reader = new Reader({ path })
  onTestFinished(() => {
    reader.close()
    writer.close()
    rmSync(directory, { recursive: true })
  })
  const read = (sql: string) => {
    const [outcome] = reader.run({ sql, values: [] }, writer.state(), true)
    return outcome._tag === "Done" ? outcome.results[0]?.rows.flat() : outcome
  }
  return { apply, read, reader, writer }
}

it("a brief read returns all its rows", () => {
  const { apply, read } = open()
  apply("insert into t values (1), (2)")
  expect(read("select id from t where id = 2")).toEqual([2])
  for (const sql of ["select id from t where id in (1, 2)", "values (1), (2)", "select 1 union all select 2"]) {
    expect(read(sql)).toEqual([1, 2])
  }
})

it("reads share a state only until the end of their tick", async () => {
  const { apply, read, reader } = open()
  reader.holdForTick()
  expect(read("select id from t")).toEqual([])
  apply("insert into t values (1)")
  expect(read("select id from t")).toEqual([])
  await new Promise((resolve) => process.nextTick(resolve))
  expect(read("select id from t")).toEqual([1])
})

it("a row is there although a rehearsal arrived while its command waited for the store", () => {
  const { apply, read, writer } = open()
  expect(apply("insert into t values (1)", Uint8Array.of(0))._tag).toBe("Store")
  const answer = perform(() => writer, { method: "rehearse", values: [workOf("select 1")] })
  writer.resume({ isDone: true, reply: new Uint8Array() })
  expect(read("select id from t")).toEqual([1])
  expect(answer).toBe(passedOver)
})
