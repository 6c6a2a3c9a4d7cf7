import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { firstPage, newPage, parts, PartWriter, patchesOf } from "../../../../src/features/sql/pages/ChangedPages.ts"
import { PageFile } from "../../../../src/features/sql/pages/PageFile.ts"
import { PageLedger } from "../../../../src/features/sql/pages/PageLedger.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"

it.live("a file finds its pages while a checkpoint empties the WAL", () =>
  Effect.gen(function*() {
    const path = join(yield* temporaryDirectory, "shop.db")
    writeFileSync(path, firstPage())
    const file = new PageFile(path)
    const ledger = new PageLedger()
    const out = new PartWriter()
    const page = newPage().fill(7)
    yield* Effect.addFinalizer(() => Effect.sync(() => [file.disconnect(), file.closeDescriptors()]))
    out.add(2, page)
    const part = parts.decode(out.take([], { reply: new Uint8Array(), size: 2 }))
    file.stage(part.pages, patchesOf(part.pages), ledger, true)
    ledger.apply({ index: 1, term: 1 }, { base: ledger.version, serial: 1 }, part, patchesOf(part.pages))
    file.commit(ledger)
    assert.isTrue(file.flush())

    file.isPaused = true
    using checkpointer = new DatabaseSync(path)
    assert.include(checkpointer.prepare("pragma wal_checkpoint(truncate)").get(), { busy: 0 })
    assert.deepStrictEqual(file.read(2, ledger), page)
  }))
