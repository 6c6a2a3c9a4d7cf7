import { assert, describe, it } from "@effect/vitest"
import { emptyPart } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { PageLedger } from "../../../../src/features/sql/pages/PageLedger.ts"
import { PageVersions } from "../../../../src/features/sql/pages/PageVersions.ts"
import { Uint32List } from "../../../../src/features/sql/pages/Uint32List.ts"

const change = (versions: PageVersions, first: number, last: number) => {
  for (let page = first; page <= last; page++) versions.onChanged(page)
}

describe("PageVersions", () => {
  it("renames the slices whose pages a commit has changed or cut off, even with the same checksum", () => {
    const ledger = new PageLedger()
    const apply = (number: number, size?: number) => {
      const end = size === undefined ? {} : { end: { reply: new Uint8Array(), size } }
      const command = { base: ledger.staged?.version ?? ledger.version, serial: 1 }
      ledger.apply({ index: 1, term: 1 }, command, { ...emptyPart, ...end }, [{
        number,
        checksum: 0,
        isNew: true,
        at: 0
      }])
    }
    const names = () => {
      const { committed } = ledger.versions.capture(ledger.size, undefined)
      return [0, 1, 2, 3].map((slice) => committed(slice)?.name)
    }
    apply(256, 256)
    const before = names()
    apply(65)
    apply(1, 255)
    apply(1, 256)
    assert.deepEqual(names().map((name, slice) => name === before[slice]), [false, false, true, false])
  })

  it("lists the changed pages of a slice, but never an empty list", () => {
    const versions = new PageVersions()
    versions.capture(70, undefined)
    for (const page of [1, 64, 71]) versions.onChanged(page)
    const { committed } = versions.capture(70, undefined)
    assert.deepEqual([0, 1].map((slice) => committed(slice)?.earlier?.changed), [[0, 63], undefined])
  })

  it("makes one snapshot due once an eighth of the pages is replaced, however many are added", () => {
    const versions = new PageVersions()
    versions.beginWith(500_000)
    change(versions, 500_001, 700_000)
    change(versions, 1, 62_499)
    change(versions, 1, 5)
    assert.isFalse(versions.becomesDue())
    versions.onChanged(62_500)
    assert.deepEqual([versions.becomesDue(), versions.becomesDue()], [true, false])
  })

  it("counts replaced pages as unshared until their snapshot is saved", () => {
    const versions = new PageVersions()
    versions.beginWith(500_000)
    assert.strictEqual(versions.sharedPages(500_000), 437_500)
    change(versions, 1, 150_000)
    const captured = versions.capture(600_000, undefined)
    assert.strictEqual(versions.sharedPages(600_000), 350_000)
    captured.onSaved()
    assert.strictEqual(versions.sharedPages(600_000), 525_000)
    versions.onSnapshotFailed()
    assert.strictEqual(versions.sharedPages(600_000), 350_000)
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
