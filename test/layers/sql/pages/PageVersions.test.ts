import { assert, describe, it } from "@effect/vitest"
import { PageVersions } from "../../../../src/layers/sql/pages/PageVersions.ts"
import { Uint32List } from "../../../../src/layers/sql/pages/Uint32List.ts"

const change = (versions: PageVersions, first: number, last: number) => {
  for (let page = first; page <= last; page++) versions.onChanged(page)
}

describe("PageVersions", () => {
  it("makes one snapshot due once a fifth of the pages is replaced, however many are added", () => {
    const versions = new PageVersions()
    versions.beginWith(500_000)
    change(versions, 500_001, 700_000)
    change(versions, 1, 99_999)
    change(versions, 1, 5)
    assert.isFalse(versions.becomesDue())
    versions.onChanged(100_000)
    assert.deepEqual([versions.becomesDue(), versions.becomesDue()], [true, false])
  })

  it("counts replaced pages as unshared until their snapshot is saved", () => {
    const versions = new PageVersions()
    versions.beginWith(500_000)
    assert.strictEqual(versions.sharedPages(500_000), 400_000)
    change(versions, 1, 150_000)
    const captured = versions.capture(600_000, undefined)
    assert.strictEqual(versions.sharedPages(600_000), 350_000)
    captured.onSaved()
    assert.strictEqual(versions.sharedPages(600_000), 480_000)
  })

  it("keeps the names of the full slices of one unfinished transaction", () => {
    const versions = new PageVersions()
    const staged = { pages: new Uint32List(new Uint32Array(100)) }
    const first = versions.capture(1, staged)
    const name = first.staged(0)?.name
    assert.isDefined(name)
    assert.isUndefined(first.staged(1))
    assert.strictEqual(versions.capture(1, staged).staged(0)?.name, name)
    assert.notStrictEqual(versions.capture(1, { ...staged }).staged(0)?.name, name)
  })
})
