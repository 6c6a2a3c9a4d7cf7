import { assert, describe, it } from "@effect/vitest"
import { command, type Entry, noop, type Payload } from "../../src/domain/Entry.ts"
import { PackedEntries } from "../../src/domain/PackedEntries.ts"

const memory = Uint8Array.from({ length: 20 }, (_, i) => i)

const inSession = (session: number, sequence: number, firstUnanswered: number): Payload => ({
  _tag: "SessionCommand",
  timeMs: 1_800_000_000_123,
  sequenced: { session, sequence, firstUnanswered },
  bytes: memory.subarray(3, 9)
})

const entries: ReadonlyArray<Entry> = [
  inSession(5, 1, 1),
  inSession(5, 9, 4),
  command(memory.subarray(9)),
  noop,
  inSession(2 ** 31 - 1, 2 ** 32, 2 ** 31),
  inSession(2 ** 46, 2 ** 40 + 1, 2 ** 40)
].map((payload, i) => ({ term: 7 + i, index: 2 ** 47 + i, payload }))

describe("packed entries", () => {
  it("keep every number of their sessions, also when they are packed again", () => {
    const packed = new PackedEntries(2 ** 47, entries)
    for (const each of [packed, packed.map((entry) => entry)]) {
      assert.deepStrictEqual(entries.map((_, i) => each.at(i)), entries)
    }
  })
})
