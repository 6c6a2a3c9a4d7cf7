import { assert, describe, it } from "@effect/vitest"
import { type Block, ChangeBlocks } from "../../../../src/layers/kv/watches/ChangeBlocks.ts"
import { SliceBudget } from "../../../../src/layers/kv/watches/SliceBudget.ts"
import { TestLog } from "../store/changeLog.ts"

const form = { hasPrevious: false, valuesOf: undefined }

const withChanges = (count: number): ChangeBlocks => {
  const log = new TestLog()
  for (let revision = 1; revision <= count; revision++) log.write(revision, [["a", "1"]])
  return new ChangeBlocks(log, new SliceBudget(Infinity))
}

describe("the blocks that watches share", () => {
  it("hold no memory besides their bytes", () => {
    const blocks = withChanges(4)
    const kept = [blocks.single(0, form, true, true), blocks.several(0, 3, form, 1000, true)]
    assert.deepEqual(kept.map(({ bytes }) => bytes.buffer.byteLength), [53, 159])
  })

  it("are limited in number, however small they are", () => {
    const blocks = withChanges(5000)
    const at = (position: number): Block => blocks.single(position, form, true, true)
    const all = Array.from({ length: 5000 }, (_, position) => at(position))
    assert.strictEqual(at(4999), all[4999])
    assert.notStrictEqual(at(0), all[0])
  })
})
