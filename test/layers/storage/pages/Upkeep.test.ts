import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { onTestFinished } from "vitest"
import { session } from "../../../contracts/storage.ts"
import { differenceFor, install, latestOf, layerOf, slotsIn, withLeader } from "./model.ts"

const reportFreePages = (bavail: number): void => {
  const use = (statfs: unknown): void => {
    Object.assign(Fs, { statfs })
    syncBuiltinESMExports()
  }
  const { statfs } = Fs
  onTestFinished(() => use(statfs))
  use((path: string, done: (error: null, stats: Fs.StatsFs) => void) =>
    done(null, Object.assign(Fs.statfsSync(path), { bavail, bsize: 4096 }))
  )
}

it.effect.each([
  { freePages: 100, slots: 193 },
  { freePages: 200, slots: 193 },
  { freePages: 1000, slots: 273 }
])(
  "an installed snapshot is read only after its gaps are closed, if room is short: %o",
  ({ freePages, slots }) =>
    withLeader(({ directory, leader, model }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          yield* install(follower, yield* differenceFor(leader, follower))
          for (let page = 1; page <= 80; page++) model.set(page, `new ${page}`)
          const bytes = yield* model.save(leader)
          reportFreePages(freePages)
          yield* install(follower, yield* differenceFor(leader, follower))
          yield* follower.openSnapshot
          assert.strictEqual(slotsIn(directory), slots)
          assert.isTrue((yield* latestOf(follower)).equals(bytes))
        }))
    )
)
