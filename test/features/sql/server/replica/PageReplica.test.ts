/** Replays commands that only the leaders of earlier releases have written. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { brotliDecompressSync } from "node:zlib"
import { encodeCommand, replies } from "../../../../../src/features/sql/model/Messages.ts"
import { emptyPart, parts } from "../../../../../src/features/sql/pages/ChangedPages.ts"
import { linesOf } from "../../engine/work.ts"
import { newPath, start } from "../rig.ts"

/** A log of feature level 4 in hexadecimal, with the changes and rows that its leader had. */
interface Recorded {
  readonly commands: ReadonlyArray<string>
  readonly changes: ReadonlyArray<string>
  readonly people: ReadonlyArray<unknown>
}

const fixture = join(import.meta.dirname, "../../../../fixtures/unpacked-4.json.br")

const logOf = (commands: ReadonlyArray<Uint8Array>) =>
  commands.map((command, i) => ({ index: i + 1, term: 1, command }))

describe("a stored log of pages", () => {
  it.effect("replays to the recorded rows and changes for watches, although it stores the changes unpacked", () =>
    Effect.gen(function*() {
      const { changes, commands, people }: Recorded = JSON.parse(brotliDecompressSync(readFileSync(fixture)).toString())
      const path = yield* newPath
      const { catchUp, replica } = yield* start({ path, log: logOf(commands.map((hex) => Buffer.from(hex, "hex"))) })
      yield* catchUp
      assert.deepStrictEqual(linesOf(replica.pages.history.chunksAfter(0n, Infinity)[0]), changes)
      using file = new DatabaseSync(path, { readOnly: true, returnArrays: true })
      assert.deepEqual<unknown>(file.prepare("select id, name, age from people order by id").all(), people)
    }))

  it.effect("answers outdated pages with Conflict if they were written for a client of feature level 3", () =>
    Effect.gen(function*() {
      const outdated = {
        _tag: "Pages",
        base: { term: 9, serial: 9 },
        serial: 1,
        part: parts.encode(emptyPart)
      } as const
      const log = logOf([encodeCommand({ ...outdated, isForLevel3: true }), encodeCommand(outdated)])
      const { applyTo } = yield* start({ path: yield* newPath, log })
      assert.deepStrictEqual((yield* applyTo(2)).map((reply) => replies.decode(reply)._tag), ["Conflict", "Again"])
    }))
})
