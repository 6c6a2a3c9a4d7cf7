import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LocalFile from "../../../src/cli/sql/LocalFile.ts"

it.effect("loads the dump of a file whose last table with autoincrement was dropped", () =>
  Effect.gen(function*() {
    const dump = Buffer.from("BEGIN TRANSACTION;\nCREATE TABLE a(v);\nDELETE FROM sqlite_sequence;\nCOMMIT;\n")
    const { names } = yield* LocalFile.load({ file: "dump.sql", extensions: [] }, dump)
    assert.deepStrictEqual([...names], ["a"])
  }))
