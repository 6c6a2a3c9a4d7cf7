import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Fs from "node:fs"
import { join } from "node:path"
import type { Storage } from "../../../../src/services/Storage.ts"
import { session } from "../../../contracts/storage.ts"
import { failing, imageOf, restore } from "../../storageDirectory.ts"
import { damage, defined, differenceFor, install, latestOf, layerOf, Model, slotsIn, withLeader } from "./model.ts"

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

const sentAfterRestart = (leader: Storage["Service"], directory: string) =>
  session(layerOf(directory), (follower) => Effect.map(differenceFor(leader, follower), ({ sentPages }) => sentPages))

/** Lets the next sync of pages fail. Later ones succeed, as they do on Linux. */
const failingOnce = (code: string) => {
  let calls = 0
  return failing("fdatasync", code, () => ++calls > 1)
}

const failTransfer = Effect.fnUntraced(function*(leader: Storage["Service"], follower: Storage["Service"]) {
  const difference = yield* differenceFor(leader, follower)
  yield* failingOnce("EIO")
  assert.strictEqual((yield* Effect.flip(install(follower, difference))).reason, "Failed")
}, Effect.scoped)

describe("the pages of a failed sync", () => {
  it.effect("are fetched again after a restart, unlike those of an earlier sync", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      yield* session(
        layerOf(directory),
        (follower) => Effect.andThen(Effect.scoped(begin(leader, follower)), failTransfer(leader, follower))
      )
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 193 - 64)
    })))

  it.effect("are fetched again although their slots had the same pages before", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      yield* session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          yield* Effect.asVoid(Effect.scoped(begin(leader, follower)))
          yield* Effect.andThen(TestClock.adjust("1 minute"), shrinkTwice(follower))
          yield* failTransfer(leader, follower)
        }))
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 193)
    })))

  it.effect("don't make a damaged snapshot look intact", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      yield* session(
        layerOf(directory),
        (follower) => Effect.flatMap(differenceFor(leader, follower), (difference) => install(follower, difference))
      )
      damage(directory, "page 7;")
      yield* session(layerOf(directory, "BlocksAfterWhole"), (follower) => failTransfer(leader, follower))
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 1)
    })))

  it.effect("don't become part of another snapshot that is written at the same time", () =>
    withLeader(({ directory, leader }) =>
      session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const { bytes, snapshot } = yield* differenceFor(leader, follower)
          const writer = yield* follower.receiveSnapshot(snapshot)
          yield* writer.write(bytes)
          yield* failingOnce("ENOSPC")
          const error = yield* Effect.flip(new Model(3).save(follower))
          assert.strictEqual(yield* Effect.flip(writer.finish), error)
        }))
    ))
})

describe("a follower that restarts during a transfer", () => {
  it.effect("keeps the pages up to the last sync before its crash", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader, model }) {
      model.resize(1152)
      yield* model.save(leader)
      const crashed = yield* session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          const { bytes, snapshot } = yield* differenceFor(leader, follower)
          yield* (yield* follower.receiveSnapshot(snapshot)).write(bytes)
          return imageOf(directory)
        }))
      restore(directory, crashed)
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 1153 - 1024)
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 1153 - 1024)
    })))

  // Version 0.4.0 has written this directory, in `begin`.
  const stored = imageOf(join(import.meta.dirname, "../../../fixtures/kept-1"))

  it.effect("reads a list of version 1", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      restore(directory, stored)
      assert.strictEqual(yield* sentAfterRestart(leader, directory), 193 - 64)
    })))

  it.effect("uses no listed slot that an earlier version of Titan has written since", () =>
    withLeader(Effect.fnUntraced(function*({ directory, leader }) {
      const own = new Model(20)
      for (let page = 1; page <= 20; page++) own.set(page, `other ${page}`)
      const { bytes, of } = yield* own.capture
      const whole = { snapshot: { ...of, sizeBytes: bytes.length }, bytes }
      yield* session(layerOf(directory), (follower) => install(follower, whole))
      // Some of the listed slots belong to that snapshot, and the others are free.
      Fs.appendFileSync(join(directory, "pages"), Buffer.alloc(64 * 4096, "free"))
      Fs.writeFileSync(join(directory, "pages.kept"), defined(stored.get("pages.kept")))
      yield* session(layerOf(directory), (follower) =>
        Effect.gen(function*() {
          assert.strictEqual((yield* differenceFor(leader, follower)).sentPages, 193)
          assert.isUndefined(defined(follower.pages).damage())
          assert.isTrue(bytes.equals(yield* latestOf(follower)))
        }))
    })))

  it.effect.each([
    { what: "another version", file: "pages.kept", at: 11, kept: 0 },
    { what: "a slot beyond the file", file: "pages.kept", at: 12, kept: 63 },
    { what: "a damaged key", file: "pages.kept", at: 30, kept: 63 },
    { what: "a damaged page", file: "pages", at: 5000, kept: 63 }
  ])(
    "keeps $kept of 64 pages if it finds $what",
    ({ at, file, kept }) =>
      withLeader(Effect.fnUntraced(function*({ directory, leader }) {
        yield* session(layerOf(directory), (follower) => Effect.asVoid(begin(leader, follower)))
        const bytes = Fs.readFileSync(join(directory, file))
        bytes.writeUInt8(bytes.readUInt8(at) ^ 0x80, at)
        Fs.writeFileSync(join(directory, file), bytes)
        yield* session(layerOf(directory), (follower) =>
          Effect.gen(function*() {
            const rest = yield* differenceFor(leader, follower)
            assert.strictEqual(rest.sentPages, 193 - kept)
            assert.isUndefined(yield* install(follower, rest))
            assert.notInclude(Fs.readdirSync(directory), "pages.kept")
          }))
      }))
  )
})
