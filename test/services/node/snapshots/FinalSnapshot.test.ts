import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { type RaftClient, StorageMemory } from "../../../../src/index.ts"
import { Deadline } from "../../../../src/services/node/snapshots/FinalSnapshot.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { ledger, serving } from "../ledger.ts"

/** Moves the clock only for a request, so that it stands still while the server stops. */
const driven = Effect.fnUntraced(function*<A, E>(request: Effect.Effect<A, E>) {
  const fiber = yield* Effect.forkChild(request)
  for (let i = 0; i < 1000 && fiber.pollUnsafe() === undefined; i++) yield* TestClock.adjust(10)
  return yield* Fiber.join(fiber)
})

const newDisk = () => StorageMemory.makeDisk({ clusterId: "test", nodeId: "n1" })
const deposit = (client: RaftClient.RaftClient["Service"]) => driven(ledger().on(client).propose(100))
const balanceWithFee = (disk: StorageMemory.Disk) =>
  serving(StorageMemory.layer({ disk }), ledger({ fee: 1 }).layer, (client) => driven(ledger().on(client).read()))

it.effect("a new rule does not reach the commands before a planned stop", () =>
  Effect.gen(function*() {
    const disk = newDisk()
    yield* serving(StorageMemory.layer({ disk }), ledger().layer, deposit)
    assert.strictEqual(yield* balanceWithFee(disk), 100)
  }))

it.effect("a server whose simulated disk has crashed stops at once, without a snapshot", () =>
  Effect.gen(function*() {
    const disk = newDisk()
    yield* serving(StorageMemory.layer({ disk }), ledger().layer, (client) => Effect.tap(deposit(client), disk.crash))
    assert.strictEqual(yield* balanceWithFee(disk), 99)
  }).pipe(Effect.provideService(Deadline, Effect.never)))

it.effect("a stop gives up a snapshot that hangs", () =>
  Effect.gen(function*() {
    const disk = newDisk()
    const hung = Latch.makeUnsafe()
    const saveSnapshot = () => Effect.andThen(hung.open, Effect.never)
    const hanging = Layer.effect(Storage, Effect.map(Storage, (storage) => ({ ...storage, saveSnapshot })))
    const run = serving(Layer.provide(hanging, StorageMemory.layer({ disk })), ledger().layer, deposit)
    yield* Effect.provideService(run, Deadline, hung.await)
    assert.strictEqual(yield* balanceWithFee(disk), 99)
  }))
