import { assert, describe, it } from "@effect/vitest"
import type { Work } from "../../../../src/features/sql/model/Messages.ts"
import { decodeCommand, decodeWork, encodeCommand, encodeWork } from "../../../../src/features/sql/model/Messages.ts"

const statement = { sql: "select ?", values: [2] }

const old: Work = {
  timeMs: 1,
  seed: Uint8Array.of(2),
  statements: [{ ...statement, isFirst: true }],
  isMigration: true
}

/** Returns a `Write` whose work has the present format. */
const writeWith = (work: Work): Uint8Array => {
  const command = encodeCommand({ _tag: "Write", work: old, proof: { schema: 3, sqlite: 4 } })
  const at = Buffer.from(command).indexOf(encodeWork(old))
  return Buffer.concat([command.subarray(0, at), encodeWork(work), command.subarray(at + encodeWork(old).length)])
}

describe("a Write of level 3", () => {
  it("is readable with the fields of that level", () => {
    assert.strictEqual(decodeCommand(writeWith({ ...old, isUnchecked: true }))?._tag, "Write")
  })

  it.each<Partial<Work>>([
    { stream: { changes: 0, lastInsertRowid: 0 } },
    { statements: [{ ...statement, isTyped: true }] },
    { statements: [{ ...statement, wholeReals: [0] }] },
    { statements: [{ ...statement, isDescribed: true }] }
  ])("stays unreadable with a later field, as it is for older servers: %j", (later) => {
    const work = { ...old, ...later }
    assert.isDefined(decodeWork(encodeWork(work)))
    assert.isUndefined(decodeCommand(writeWith(work)))
  })
})
