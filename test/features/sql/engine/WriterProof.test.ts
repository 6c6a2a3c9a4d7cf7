import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { copyFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { findDifference } from "../../../../src/features/sql/engine/WriterProof.ts"
import { walBytes } from "../../../../src/features/sql/pages/Wal.ts"
import { temporaryDirectory } from "../../../processes/withCluster.ts"
import { flipBit } from "../server/rig.ts"

/** Plain SQLite leaves the bytes of the stamp at zero. */
const stamp = { index: 0, term: 0, sum: 0 }

/** A database whose frames 2 and 3 have a page that frame 4 replaces. */
const database = Effect.map(temporaryDirectory, (directory) => {
  const plain = new DatabaseSync(join(directory, "plain"))
  plain.exec("pragma journal_mode = wal; create table t (n); insert into t values (1); update t set n = 2")
  for (const end of ["", "-wal"]) copyFileSync(join(directory, `plain${end}`), join(directory, `copy${end}`))
  plain.close()
  return join(directory, "copy")
})

it.effect("accepts only the files of the expected entry", () =>
  Effect.map(database, (path) => {
    assert.isUndefined(findDifference(path, stamp))
    assert.strictEqual(findDifference(path, { ...stamp, index: 7 }), "the file does not have the pages of entry 7")
  }))

it.effect("finds a flipped bit in the headers of the WAL, and in a replaced page", () =>
  Effect.map(database, (path) => {
    const withFlippedBit = (at: number) => {
      flipBit(`${path}-wal`, at, 0)
      const difference = findDifference(path, stamp)
      flipBit(`${path}-wal`, at, 0)
      return difference
    }
    for (let at = 0; at < 32; at++) {
      assert.strictEqual(withFlippedBit(at), "the header of the WAL has a wrong checksum")
      assert.strictEqual(withFlippedBit(walBytes(2) + at), "frame 3 of the WAL has a wrong checksum")
    }
  }))
