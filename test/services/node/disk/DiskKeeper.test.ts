import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Demand, DiskUser } from "../../../../src/services/machine/interface/DiskUse.ts"
import { DiskKeeper } from "../../../../src/services/node/disk/DiskKeeper.ts"
import { nextSnapshotBytes } from "../../../../src/services/status/MachineStatus.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const mib = 1 << 20
const demands: ReadonlyArray<Demand> = ["Growth", "Reserve", "None"]
const commandOf = (demand: Demand, bytes = 1): Uint8Array => new Uint8Array(bytes).fill(demands.indexOf(demand), 0, 1)
const large = commandOf("Growth", mib / 4)

/** Runs a keeper on a model of a disk, which has the log and the snapshot of a state in memory. */
const started = Effect.fnUntraced(function*(totalBytes: number) {
  const clock = yield* Clock.Clock
  const disk = { state: 0, log: 0, snapshot: 0, others: 0, index: 0, taken: 0, failed: 0 }
  const free = (): number => totalBytes - disk.log - disk.snapshot - disk.others
  const user: DiskUser = {
    footprint: () => ({ snapshotBytes: disk.state, reserveBytes: 0, looseBytes: 0, isChanging: false }),
    release: () => Effect.void
  }
  const keeper = new DiskKeeper({
    id: "n1",
    space: Effect.sync(() => ({ freeBytes: free(), oldLogBytes: disk.log, segmentBytes: mib, hasNextSegment: true })),
    use: { users: [user], demandOf: ([kind = 0]) => demands[kind] as Demand },
    now: () => clock.currentTimeMillisUnsafe(),
    lastApplied: () => disk.index,
    latestBytes: () => disk.snapshot,
    waitingBytes: () => 0,
    trimLog: (tailBytes) =>
      Effect.sync(() => {
        if (free() < disk.state) disk.failed++
        else Object.assign(disk, { snapshot: disk.state, log: Math.min(disk.log, tailBytes), taken: disk.taken + 1 })
      })
  })
  yield* Effect.forkChild(quietly(keeper.run), { startImmediately: true })
  /** Offers commands in bursts. Each adds `growth` to the state. Returns the number of refusals. */
  const write = Effect.fnUntraced(function*(count: number, growth: number) {
    let refusals = 0
    for (let i = 0; i < count; i++) {
      if (i % 8 === 0) yield* TestClock.adjust(50)
      if (keeper.admit(large) !== "Fits") refusals++
      else Object.assign(disk, { state: disk.state + growth, log: disk.log + large.length, index: disk.index + 1 })
    }
    return refusals
  })
  return { disk, free, keeper, write }
})

describe("a disk", () => {
  it.effect.each([40, 100, 300])(
    "of %i MiB refuses only growth while a snapshot still fits, and has room after a delete",
    (size) =>
      Effect.gen(function*() {
        const { disk, free, keeper, write } = yield* started(size * mib)
        yield* write(4 * size, large.length)
        assert.closeTo(disk.state / mib, size / 2 - 5, 3)
        assert.isAbove(free(), disk.state)
        assert.isTrue(keeper.isFull)
        assert.deepStrictEqual(demands.map((demand) => keeper.admit(commandOf(demand))), ["Full", "Fits", "Fits"])
        assert.strictEqual(keeper.admit(commandOf("Reserve", 2 * mib)), "Full")
        disk.state = 0
        assert.deepStrictEqual([yield* write(size / 2, large.length), keeper.isFull, disk.failed], [0, false, 0])
      })
  )

  it.effect("takes updates of constant data without a refusal", () =>
    Effect.gen(function*() {
      const { disk, write } = yield* started(100 * mib)
      disk.state = 20 * mib
      assert.deepStrictEqual([yield* write(1200, 0), disk.failed], [0, 0])
      assert.closeTo(disk.taken, 10, 3)
    }))

  it.effect("with ample room gets no early snapshot, and is not full after a huge write", () =>
    Effect.gen(function*() {
      const { disk, keeper, write } = yield* started(10_000 * mib)
      yield* write(400, 0)
      keeper.onRefused()
      assert.deepStrictEqual([disk.taken, keeper.isFull], [0, false])
    }))

  it.effect("holds room for two snapshots of a state that has grown without the log", () =>
    Effect.gen(function*() {
      const { disk, keeper } = yield* started(100 * mib)
      disk.state = 30 * mib
      assert.strictEqual(keeper.budget()?.heldBytes, 62 * mib)
    }))

  it.effect("is full after the refusal of a large write, until it has more room", () =>
    Effect.gen(function*() {
      const { disk, keeper } = yield* started(100 * mib)
      disk.state = 40 * mib
      yield* keeper.reclaim
      keeper.onRefused()
      yield* TestClock.adjust(1000)
      assert.isTrue(keeper.isFull)
      disk.state = 35 * mib
      yield* TestClock.adjust(1000)
      assert.isFalse(keeper.isFull)
    }))

  it.effect("gets a snapshot if unreported state fills it", () =>
    Effect.gen(function*() {
      const { disk, keeper } = yield* started(100 * mib)
      disk.snapshot = 48 * mib
      keeper.onCapture()(disk.snapshot)
      yield* TestClock.adjust(7000)
      assert.strictEqual(disk.taken, 1)
    }))

  it.effect("gets few snapshots while another program fills it, and recovers", () =>
    Effect.gen(function*() {
      const { disk, keeper } = yield* started(100 * mib)
      Object.assign(disk, { state: 20 * mib, log: 40 * mib, others: 50 * mib })
      yield* TestClock.adjust(11_000)
      assert.deepStrictEqual([keeper.isFull, keeper.budget()?.isOverdrawn, disk.failed], [true, true, 1])
      disk.others = 35 * mib
      yield* TestClock.adjust(6000)
      assert.deepStrictEqual([keeper.isFull, keeper.budget()?.isOverdrawn, disk.taken], [false, false, 1])
    }))
})

describe("a snapshot from the leader", () => {
  it.effect.each([
    { sizeMib: 300, sharedMib: 800, isVacated: false },
    { sizeMib: 600, sharedMib: 800, isVacated: true },
    { sizeMib: 2000, sharedMib: 800, isVacated: false },
    { sizeMib: 600, sharedMib: 0, isVacated: true },
    { sizeMib: 300, sharedMib: 800, isRebuilding: true, isVacated: true },
    { sizeMib: 600, sharedMib: 800, gapsMib: 400, isVacated: false },
    { sizeMib: 300, sharedMib: 800, gapsMib: 400, freeMib: 5, isVacated: true }
  ])(
    "gets the room of a database only if it fits then, and not before: %o",
    ({ freeMib = 400, gapsMib = 0, isRebuilding = false, isVacated, sharedMib, sizeMib }) =>
      Effect.gen(function*() {
        let vacated = false
        const user: DiskUser = {
          footprint: () => ({
            snapshotBytes: 1000 * mib,
            sharedBytes: sharedMib * mib,
            replaceableBytes: 1000 * mib,
            isRebuilding,
            reserveBytes: 0,
            looseBytes: 0,
            isChanging: false
          }),
          release: () => Effect.void,
          vacate: () => Effect.sync(() => void (vacated = true))
        }
        const keeper = new DiskKeeper({
          id: "n1",
          space: Effect.succeed({ freeBytes: freeMib * mib, oldLogBytes: 0, segmentBytes: mib, hasNextSegment: true }),
          use: { users: [user], demandOf: () => "None" },
          pages: { isInUse: () => true, spareBytes: () => gapsMib * mib, shrink: Effect.void },
          now: () => 0,
          lastApplied: () => 1,
          latestBytes: () => 1000 * mib,
          waitingBytes: () => 0,
          trimLog: () => Effect.void
        })
        yield* quietly(keeper.makeRoomFor(sizeMib * mib, Effect.void))
        assert.strictEqual(vacated, isVacated)
        const { sharedBytes } = keeper.sharing()
        assert.strictEqual(nextSnapshotBytes(1000 * mib, [], sharedBytes), (1000 - sharedMib) * mib)
      })
  )
})
