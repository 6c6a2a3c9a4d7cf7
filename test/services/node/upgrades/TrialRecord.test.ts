import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import type { Trial } from "../../../../src/services/machine/interface/UpgradeHooks.ts"
import { endedProcess, TrialRecord } from "../../../../src/services/node/upgrades/TrialRecord.ts"
import { StorageError } from "../../../../src/services/Storage.ts"

const converted: Trial = { _tag: "Converted", hash: "a" }

const diskWith = (bytes?: Uint8Array) => {
  let stored = bytes
  return { read: Effect.sync(() => stored), write: (notes: Uint8Array) => Effect.sync(() => void (stored = notes)) }
}

/** The notes of a process with a heap of 100 bytes that has ended during the conversion "a". */
const fixture = new TextEncoder().encode(`{"format":1,"marks":["QBUOfzj3V4XM1hIEmsbFvFmgEhYPiV2QIJskgP2wscI"]}`)

it.effect("a trial is noted while it runs, and no longer after it has ended or was interrupted", () =>
  Effect.gen(function*() {
    const disk = diskWith()
    const record = new TrialRecord(disk, 100)
    const fiber = yield* Effect.forkChild(record.during("a", Effect.never), { startImmediately: true })
    assert.strictEqual(yield* record.during("b", Effect.succeed(converted)), converted)
    assert.deepStrictEqual(yield* disk.read, fixture)
    yield* Fiber.interrupt(fiber)
    assert.isFalse(yield* new TrialRecord(disk, 100).hasEndedProcess("a"))
  }))

it.effect("the next process refuses that conversion, and the one after it tries again", () =>
  Effect.gen(function*() {
    const disk = diskWith(fixture)
    const next = new TrialRecord(disk, 100)
    for (let i = 0; i < 2; i++) assert.strictEqual(yield* next.during("a", Effect.die("it ran")), endedProcess)
    assert.isFalse(yield* new TrialRecord(disk, 100).hasEndedProcess("a"))
  }))

it.effect("another function or a larger heap gets a trial at once", () =>
  Effect.gen(function*() {
    assert.isFalse(yield* new TrialRecord(diskWith(fixture), 100).hasEndedProcess("b"))
    assert.isFalse(yield* new TrialRecord(diskWith(fixture), 200).hasEndedProcess("a"))
  }))

it.effect("a trial that can't be noted doesn't run", () =>
  Effect.gen(function*() {
    const write = () => Effect.fail(new StorageError({ reason: "DiskFull", path: "trials", message: "no room" }))
    const trial = yield* new TrialRecord({ ...diskWith(), write }, 100).during("a", Effect.die("it ran"))
    assert.deepStrictEqual(trial, { _tag: "Failed", problem: "the attempt cannot be noted on the disk: no room" })
  }))
