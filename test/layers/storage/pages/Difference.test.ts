/** @module-tag slow */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { finishedSizeOf } from "../../../../src/services/snapshot-content/SharedPages.ts"
import { session } from "../../../contracts/storage.ts"
import { failing, imageOf, restore } from "../../storageDirectory.ts"
import {
  damage,
  defined,
  differenceFor,
  install,
  latestOf,
  layerOf,
  Model,
  opened,
  slotsIn,
  withLeader
} from "./model.ts"

/** Installs a snapshot of 129 pages that ends at index 2, and leaves 128 free slots. */
const leaveGaps = Effect.fnUntraced(function*(follower: Parameters<typeof install>[0]) {
  const own = new Model(128)
  for (const text of ["first", "second"]) {
    for (let page = 1; page <= 128; page++) own.set(page, `${text} ${page}`)
    const { bytes, of } = yield* own.capture
    yield* install(follower, { snapshot: { ...of, sizeBytes: bytes.length }, bytes })
  }
})

describe("a follower", () => {
  it.live.each([4096, 300_001])(
    "gets only the pages that it lacks, in pieces of %i bytes",
    (pieceBytes) =>
      withLeader(({ directory, leader, model }) =>
        session(layerOf(directory), (follower) =>
          Effect.gen(function*() {
            const first = yield* differenceFor(leader, follower)
            assert.isUndefined(yield* install(follower, first, pieceBytes))
            for (const page of [5, 100]) model.set(page, `new ${page}`)
            const bytes = yield* model.save(leader)
            const second = yield* differenceFor(leader, follower)
            assert.isUndefined(yield* install(follower, second, 7))
            assert.deepEqual([first.sentPages, second.sentPages], [193, 2])
            assert.isBelow(second.bytes.length, 4 * 4096)
            assert.isTrue((yield* latestOf(follower)).equals(bytes))
          }))
      )
  )

  it.live("shares the pages of a whole snapshot too", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const bytes = yield* latestOf(leader)
          assert.isUndefined(yield* install(follower, { snapshot: (yield* opened(leader)).snapshot, bytes }))
          assert.strictEqual((yield* differenceFor(leader, follower)).sentPages, 0)
          assert.isTrue((yield* latestOf(follower)).equals(bytes))
        }))
    ))

  it.live("goes on with a later snapshot after an interruption and after a restart", () =>
    withLeader(({ directory, leader, model }) =>
      Effect.gen(function*() {
        const sent: Array<number> = []
        const interrupted = Effect.fnUntraced(function*(follower: typeof leader) {
          const { bytes, sentPages, snapshot } = yield* differenceFor(leader, follower)
          sent.push(sentPages)
          yield* (yield* follower.receiveSnapshot(snapshot)).write(bytes.subarray(0, 70 * 4096))
          model.set(1, `after ${sent.length} interruptions`)
          yield* model.save(leader)
        }, Effect.scoped)
        yield* session(layerOf(directory), (follower) => Effect.andThen(interrupted(follower), interrupted(follower)))
        yield* session(layerOf(directory), (follower) =>
          Effect.gen(function*() {
            const last = yield* differenceFor(leader, follower)
            assert.isUndefined(yield* install(follower, last))
            // Each attempt keeps 64 pages. Page 1 changes afterwards, and is sent again.
            assert.deepEqual([...sent, last.sentPages], [193, 130, 67])
            assert.isTrue((yield* latestOf(follower)).equals(yield* latestOf(leader)))
            assert.strictEqual(slotsIn(directory), 193)
          }))
      })
    ))

  it.live.each(["Blocks", "BlocksAfterWhole"] as const)(
    "gets a damaged page again (%s)",
    (verifying) =>
      withLeader(({ directory, leader }) =>
        Effect.gen(function*() {
          const repair = (follower: typeof leader) =>
            Effect.tap(differenceFor(leader, follower), (difference) => install(follower, difference))
          yield* session(layerOf(directory), repair)
          damage(directory, "page 7;")
          yield* session(layerOf(directory, verifying), (follower) =>
            Effect.gen(function*() {
              assert.strictEqual((yield* repair(follower)).sentPages, 1)
              assert.isTrue((yield* latestOf(follower)).equals(yield* latestOf(leader)))
            }))
        })
      )
  )

  it.live("keeps the pages of a transfer while it takes a snapshot of its own", () =>
    withLeader(({ directory, leader, model }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const whole = yield* model.save(leader)
          const { bytes, snapshot } = yield* differenceFor(leader, follower)
          const writer = yield* follower.receiveSnapshot(snapshot)
          yield* writer.write(bytes.subarray(0, 150 * 4096))
          yield* new Model(3).save(follower)
          yield* writer.write(bytes.subarray(150 * 4096))
          assert.isUndefined(yield* writer.finish)
          assert.strictEqual(finishedSizeOf(writer.write)?.(), whole.length)
        }))
    ))

  it.effect("closes no gaps that hold the pages of a transfer after a crash", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      const crashed = yield* session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          yield* leaveGaps(follower)
          const { bytes, snapshot } = yield* differenceFor(leader, follower)
          const receiving = follower.receiveSnapshot(snapshot)
          yield* Effect.scoped(Effect.flatMap(receiving, ({ write }) => write(bytes.subarray(0, 70 * 4096))))
          return imageOf(directory)
        }))
      restore(directory, crashed)
      const { sentPages } = yield* session(
        layerOf(directory),
        (follower) => Effect.andThen(defined(follower.pages).shrink, differenceFor(leader, follower))
      )
      assert.strictEqual(sentPages, 128)
    })))

  it.effect("closes its gaps at once if a crash has interrupted the closing", () =>
    withLeader(Effect.fnUntraced(function*({ directory }) {
      yield* session(layerOf(directory), leaveGaps)
      restore(directory, new Map(imageOf(directory)).set("000000000000002-1.3.partial", Buffer.alloc(0)))
      yield* session(layerOf(directory), (follower) => defined(follower.pages).shrink)
      assert.strictEqual(slotsIn(directory), 129)
    })))

  it.live("gives the room of a transfer back if its disk is full", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const difference = yield* differenceFor(leader, follower)
          yield* failing("write", "ENOSPC", () => slotsIn(directory) < 100)
          assert.strictEqual((yield* Effect.flip(install(follower, difference))).reason, "DiskFull")
          assert.strictEqual(slotsIn(directory), 0)
        }))
    ))

  it.live("refuses a difference with a changed byte, or one that was made for another server", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          assert.include(
            yield* install(follower, yield* differenceFor(leader, leader)),
            "a page that this server lacks"
          )
          const { bytes, snapshot } = yield* differenceFor(leader, follower)
          const afterPages = 18 + 193 * 4096
          const places = [5000, 0, 9, 13, 17, afterPages + 5, afterPages + 9, afterPages + 40, -2000, -40, -20, -1]
          for (const at of places.map((place) => (place + bytes.length) % bytes.length)) {
            const changed = Buffer.from(bytes)
            changed.writeUInt8(changed.readUInt8(at) ^ 1, at)
            assert.isString(yield* install(follower, { snapshot, bytes: changed }), `byte ${at}`)
          }
          assert.isUndefined(yield* follower.openSnapshot)
        }))
    ))
})
