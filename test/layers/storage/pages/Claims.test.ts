import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Storage } from "../../../../src/services/Storage.ts"
import { session } from "../../../contracts/storage.ts"
import { defined, differenceFor, install, layerOf, Model, slotsIn, withLeader } from "./model.ts"

const firstBytes = 70 * 4096

/** Receives 64 pages, and returns the effect that receives the rest. */
const begin = Effect.fnUntraced(function*(leader: Storage["Service"], follower: Storage["Service"]) {
  const { bytes, snapshot } = yield* differenceFor(leader, follower)
  const writer = yield* follower.receiveSnapshot(snapshot)
  yield* writer.write(bytes.subarray(0, firstBytes))
  return Effect.andThen(writer.write(bytes.subarray(firstBytes)), writer.finish)
})

/** Two databases that lack room ask at the same time. */
const shrinkTwice = ({ pages }: Storage["Service"]) => Effect.replicateEffect(defined(pages).shrink, 2)

describe("a follower that is short of room", () => {
  it.effect("keeps the pages of a slow transfer", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const finish = yield* begin(leader, follower)
          yield* Effect.andThen(TestClock.adjust("1 minute"), shrinkTwice(follower))
          assert.isUndefined(yield* finish)
        }))
    ))

  it.effect("keeps the pages that it has just reported to the leader", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          yield* Effect.andThen(Effect.scoped(begin(leader, follower)), TestClock.adjust("1 minute"))
          const rest = yield* differenceFor(leader, follower)
          yield* shrinkTwice(follower)
          assert.isUndefined(yield* install(follower, rest))
        }))
    ))

  it.effect.each([{ waitMs: 9000, sentPages: 128 }, { waitMs: 10_000, sentPages: 192 }])(
    "gives the leader 10 seconds to continue a transfer after a restart: %o",
    ({ sentPages, waitMs }) =>
      withLeader(({ directory, leader }) =>
        Effect.gen(function*() {
          const own = new Model(64)
          for (let page = 1; page <= 64; page++) own.set(page, `old ${page}`)
          const { bytes, of } = yield* own.capture
          const interrupted = Effect.fnUntraced(function*(follower: Storage["Service"]) {
            yield* install(follower, { snapshot: { ...of, sizeBytes: bytes.length }, bytes })
            yield* Effect.asVoid(begin(leader, follower))
          })
          yield* session(layerOf(directory), interrupted)
          yield* session(layerOf(directory), (follower) =>
            Effect.gen(function*() {
              yield* Effect.all([shrinkTwice(follower), TestClock.adjust(waitMs), shrinkTwice(follower)])
              assert.strictEqual((yield* differenceFor(leader, follower)).sentPages, sentPages)
            }))
        })
      )
  )

  it.effect("frees the pages of an interrupted transfer once no leader continues it", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          yield* Effect.scoped(Effect.andThen(begin(leader, follower), TestClock.adjust("1 minute")))
          yield* shrinkTwice(follower)
          assert.strictEqual(slotsIn(directory), 64)
          yield* Effect.andThen(TestClock.adjust("10 seconds"), shrinkTwice(follower))
          assert.strictEqual(slotsIn(directory), 0)
        }))
    ))
})
