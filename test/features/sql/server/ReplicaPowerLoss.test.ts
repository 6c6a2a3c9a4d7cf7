/**
 * Cuts the power under the files of a database. The log and the snapshot survive.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { deepStrictEqual } from "node:assert"
import * as Fs from "node:fs"
import { DatabaseSync } from "node:sqlite"
import { randomBelow } from "../../../domain/Given.ts"
import { opened } from "../engine/opened.ts"
import { contentOf, contentOfFile, runPlain } from "../engine/plain.ts"
import { numbers, workOf } from "../engine/work.ts"
import { Disk, type Image } from "./disk.ts"
import { newPath, start, type Stored } from "./rig.ts"

const seeds = Array.from({ length: Number(process.env["SQL_SEEDS"] ?? 1) }, (_, i) => i + 1)

const schema = "create table t (id integer primary key, n, text); create index by_n on t (n); create table last (n)"

/** Returns a log, and the content of a plain SQLite after each of its entries. */
const written = (below: (max: number) => number) => {
  const leader = opened(schema)
  using plain = new DatabaseSync(":memory:")
  plain.exec(schema)
  const contents = [contentOf(plain)]
  const grow = (rows: number) => `${numbers(rows)} insert into t (n, text) select i, printf('%.900c', 'x') from n`
  for (let i = 0; i < 50; i++) {
    const usual = [
      grow(1 + below(9)),
      `update t set n = n + 1, text = ${i} || text where id % 7 = ${below(7)}`,
      `insert into last values (${i})`,
      `delete from t where id % 9 = ${below(9)}`
    ]
    const work = workOf([
      { 20: grow(300), 24: "delete from t where id > 40", 26: "vacuum" }[i] ?? usual[below(4)] ?? ""
    ])
    leader.commit(work)
    while (contents.length < leader.after - 1) contents.push(contents.at(-1))
    runPlain(plain, work)
    contents.push(contentOf(plain))
  }
  return { log: leader.log, contents }
}

interface Cut extends Omit<Stored, "path"> {
  readonly moment: string
  readonly image: Image
}

const cutsOf = Effect.fnUntraced(function*(log: Stored["log"], below: (max: number) => number) {
  const stored: Stored = { log, path: yield* newPath }
  const disk = new Disk(stored.path)
  const cuts = [] as Array<Cut>
  let index = 1
  let doing = "the start"
  const onMoment = (name: string): void => {
    if (name === "writeSync" && below(3) > 0) return
    const moment = `${name} in ${doing}, at entry ${index}`
    cuts.push({ moment, image: disk.cut(below), log: log.slice(0, index), snapshot: stored.snapshot })
  }
  yield* Effect.acquireRelease(Effect.sync(() => disk.follow(onMoment)), Effect.sync)
  const { applyTo, replica, takeSnapshot } = yield* start(stored)
  for (; index <= log.length; index++) {
    doing = "a flush"
    yield* Effect.andThen(applyTo(index), replica.shown)
    doing = "a checkpoint"
    if (index % 6 === 0) yield* replica.pages.checkpoint
    doing = "a snapshot"
    if (index % 23 === 0) yield* takeSnapshot
    doing = "a rebuild"
    if (index % 40 === 0) replica.pages.rebuild()
    yield* replica.shown
  }
  return cuts
}, Effect.scoped)

it.effect.each(seeds)(
  "a server has all writes after a power loss, and finds no damage, with seed %i",
  (seed) =>
    Effect.gen(function*() {
      const below = randomBelow(seed)
      const { contents, log } = written(below)
      let kept = 0
      const cuts = yield* cutsOf(log, below)
      for (const { image, moment, ...rest } of cuts) {
        yield* Effect.scoped(Effect.gen(function*() {
          const path = yield* newPath
          for (const [end, bytes] of image) Fs.writeFileSync(path + end, bytes)
          const { aheadIndex, catchUp, errors, replica } = yield* start({ ...rest, path })
          // A stale read may come before the log is applied.
          if (aheadIndex > 0) deepStrictEqual(contentOfFile(path), contents[aheadIndex - 1], moment)
          kept += Number(aheadIndex > 0)
          yield* catchUp
          deepStrictEqual(contentOfFile(path), contents[rest.log.length - 1], moment)
          assert.deepEqual([yield* replica.pages.checks.suspect, errors], [false, []], moment)
        }))
      }
      assert.isAbove(kept, cuts.length / 3)
    })
)
