/** Migrations as people and their tools save them. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { mkdirSync, writeFileSync } from "node:fs"
import { dirname, join } from "node:path"
import { pathToFileURL } from "node:url"
import { read } from "../../../../../src/features/sql/server/migrations/MigrationFiles.ts"
import { directory } from "../../../../cli/titan.ts"

const withFiles = (files: Readonly<Record<string, string | Uint8Array>>) =>
  Effect.map(directory, (root) => {
    for (const [name, content] of Object.entries(files)) {
      mkdirSync(dirname(join(root, name)), { recursive: true })
      writeFileSync(join(root, name), content)
    }
    return root
  })

describe("the migrations of a directory", () => {
  it.live("keep lone carriage returns, and the checksums that databases have stored for them", () =>
    Effect.gen(function*() {
      const text = "a;\r-- b\rc;"
      const root = yield* withFiles({ "1.sql": text, "2.sql": "select '\r';\n" })
      assert.deepStrictEqual([...read(root), ...read({ text })].map(({ checksum, script }) => [script, checksum]), [
        [text, "3152d9c0a7d9ff50"],
        ["select '\r';\n", "90a09541e2a19a4a"],
        [text, "1da5a7478ee7bbd7"]
      ])
    }))

  it.live("are its files and folders in the order of their numbers, without the ways back", () =>
    Effect.gen(function*() {
      const root = yield* withFiles({
        "10-c.SQL": "c",
        "2-b/migration.sql": "b",
        "2-b/snapshot.json": "{}",
        "001.up.sql": "a",
        "001.down.sql": "drop",
        "11/up.sql": "d",
        "11/down.sql": "drop",
        "12.sql": "-- migrate:up\ne\n-- migrate:down\ndrop",
        "._2.sql": "\0",
        "meta/_journal.json": "{}",
        "README.md": "text"
      })
      assert.deepStrictEqual(read(root).map(({ name, script }) => [name, script]), [
        ["001.up", "a"],
        ["2-b", "b"],
        ["10-c", "c"],
        ["11", "d"],
        ["12", "-- migrate:up\ne\n"]
      ])
      assert.deepStrictEqual(read(pathToFileURL(root)), read(root))
    }))

  it.live("have the same checksum with a byte-order mark, and with both line endings", () =>
    Effect.gen(function*() {
      const text = "select 'é';\nselect 2;"
      const windows = `\ufeff${text.replaceAll("\n", "\r\n")}\r\n`
      const root = yield* withFiles({ "1.sql": text, "2.sql": windows })
      const all = [...read(root), ...read({ a: windows })]
      assert.deepStrictEqual(all.map(({ script }) => script.slice(0, 10)), Array(3).fill("select 'é'"))
      assert.strictEqual(new Set(all.map(({ checksum }) => checksum)).size, 1)
      assert.notStrictEqual(read({ a: text.replace("2", "3") })[0]?.checksum, all[0]?.checksum)
    }))

  it.live("are refused with their path if they are no text, or share a name", () =>
    Effect.gen(function*() {
      const latin = yield* withFiles({ "1.sql": Buffer.from("select 'é'", "latin1") })
      assert.throws(() => read(latin), /1\.sql: it is not text in UTF-8/)
      assert.throws(() => read(join(latin, "1.sql")), /1\.sql is no directory/)
      const twice = yield* withFiles({ "1.sql": "a", "1/migration.sql": "b" })
      assert.throws(() => read(twice), /have the same name/)
    }))
})
