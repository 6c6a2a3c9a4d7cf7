/** Tools, replays and restores read the packs in data directories and archives. */
import { assert, describe, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { type Entry, noop } from "../../../src/domain/Entry.ts"
import * as ArchiveMemory from "../../../src/features/archive/places/ArchiveMemory.ts"
import * as ArchiveReader from "../../../src/features/archive/reading/ArchiveReader.ts"
import * as LostQuorum from "../../../src/layers/storage/backups/LostQuorum.ts"
import * as MachineFile from "../../../src/layers/storage/MachineFile.ts"
import * as Inspection from "../../../src/layers/storage/wal/Inspection.ts"
import * as MachineHistory from "../../../src/server/MachineHistory.ts"
import * as Packs from "../../../src/services/machine/interface/Packs.ts"
import * as Checksums from "../../../src/services/node/checksums/Checksums.ts"
import { connect } from "../../../src/testing/cluster/Connection.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import * as Titan from "../../cli/titan.ts"
import { entryAt, writer } from "../../features/archive/archivedObjects.ts"
import { copyOf } from "../../fixtures/replay.ts"
import { open } from "../../layers/recordedCluster.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { all, clientOf, inCluster } from "../../server/bank.ts"
import { replaceable } from "../../services/replaceable.ts"
import * as Archived from "../../simulation/archivedCluster.ts"
import { at, burst, packingClient, Shop, ShopLive, sizesOf } from "./shop.ts"
import { inCluster as inWorld, leavingBehind, trickling } from "./world.ts"

const totalsIn = (options: MachineHistory.Options) =>
  Effect.map(all(MachineHistory.replay(ShopLive, options)), (steps) => steps.map(({ state }) => state))

describe("the data directory in the fixture packs-1", () => {
  it.live("starts without repeating the pack whose reply its snapshot has", () =>
    Effect.gen(function*() {
      const directory = yield* copyOf("packs-1")
      const { entries } = yield* LostQuorum.read(directory)
      assert.deepStrictEqual(sizesOf(entries).slice(-2), [3, 3])
      const { client, node } = yield* open(directory, () => ShopLive.layer)
      const shop = yield* clientOf(Shop, client, true)
      assert.deepStrictEqual([yield* shop.Total(), (yield* shop.Pay({ order: "a", cents: 20 })).total], [77, 37])
      const { payload } = at(entries.filter((entry) => sizesOf([entry]).length > 0), -1)
      if (payload._tag !== "SessionCommand") return assert.fail(payload._tag)
      assert.lengthOf(Packs.split(yield* node.proposeInSession(payload.bytes, payload.sequenced)) ?? [], 3)
      assert.strictEqual(yield* shop.Total(), 77)
    }).pipe(quietly))

  it.live("is replayed up to any command of a pack, and titan inspect names each command's index", () =>
    Effect.gen(function*() {
      const source = { directory: yield* copyOf("packs-1"), alone: true }
      const steps = yield* all(MachineHistory.replay(ShopLive, source))
      assert.deepStrictEqual(steps.map(({ state }) => state), [17, 37, 77])
      const { index } = at(steps, 1)
      assert.deepStrictEqual(yield* totalsIn({ ...source, to: index }), [17, 37])
      assert.deepStrictEqual(yield* totalsIn({ ...source, from: index }), [37, 77])
      const { stdout } = yield* Titan.runHere(["inspect", "log", source.directory])
      assert.match(stdout, RegExp(`a pack of ${index - 1}: .*; ${index}: .*; ${index + 1}: `))
    }))

  it.live("refuses a replay to a pack's command if the server has noted only a part of the pack", () =>
    Effect.gen(function*() {
      const source = { directory: yield* copyOf("packs-1"), alone: true }
      const { index } = at(yield* all(MachineHistory.replay(ShopLive, source)), 1)
      const identity = (yield* Inspection.inspect(source.directory, { from: 0, to: 0 })).identity ?? assert.fail()
      const bytes = yield* MachineFile.read(source.directory, identity, "checksums")
      const noted = Checksums.notes.decode(bytes ?? assert.fail())
      const earlier = Checksums.notes.encode({ ...noted, last: { ...noted.last, index } })
      yield* MachineFile.write(source.directory, identity, earlier, "checksums")
      const { message } = yield* Effect.flip(totalsIn({ ...source, to: index }))
      assert.include(message, `may lack the command of entry ${index}. Choose ${index - 2} or less`)
    }))
})

it.effect("a backup whose snapshot lies inside a pack has all its commands or none", () =>
  inWorld({ alone: true, settings: trickling }, function*(world) {
    const { follower, receipts } = yield* leavingBehind(world, 20)
    const node = world.cluster.node(follower)
    yield* node.takeSnapshot
    const { content: stream, snapshot } = (yield* node.openSnapshot) ?? assert.fail()
    const content = yield* Stream.runCollect(stream)
    const { index: end } = at(receipts, -1)
    assert.include(receipts.slice(1, -2).map(({ index }) => index), snapshot.last.index)
    const logUpTo = (last: number) => {
      const taken = [...world.entries].filter(({ index }) => snapshot.last.index < index && index <= last)
      return { last: { term: at(taken, -1).term, index: last }, entries: Stream.succeed(taken) }
    }
    for (const [log, total] of [[undefined, 0], [logUpTo(end - 1), 0], [logUpTo(end), 20]] as const) {
      const { client, servers } = yield* replaceable(ShopLive.layer, 1)
      yield* servers.create({ snapshot, content, log })
      const receipt = yield* (yield* clientOf(Shop, client, true)).Add({})
      assert.strictEqual(receipt.total, total + 1)
      assert.isAbove(receipt.index, end)
    }
  }))

describe("an archive that ends in no-ops", () => {
  /** The entries 1 to 3 are commands. The term 2 begins at `elected`. */
  const ending = Effect.fnUntraced(function*(elected: number) {
    const archive = ArchiveMemory.make()
    const toEntry = (index: number): Entry =>
      index <= 3 ? entryAt(index) : { index, term: entryAt(3).term + Number(index >= elected), payload: noop }
    const { base, log } = writer(archive, "h", toEntry)
    yield* Effect.all([base(0, 0), log(1, [1, 2, 3, 4]), log(5, [5]), log(6, [6, 7])])
    return archive
  })

  it.effect.each([[Infinity, 3], [4, 4], [6, 6], [7, 7]] as const)(
    "refuses the revisions that a missing pack may have reserved: %s",
    Effect.fnUntraced(function*([elected, whole]) {
      const archive = yield* ending(elected)
      for (const index of Arr.range(1, 7)) {
        const opened = ArchiveReader.open(archive, { index })
        if (index <= whole) assert.strictEqual((yield* opened).log.last.index, index)
        else assert.match((yield* Effect.flip(opened)).message, RegExp(`of revision ${index}\\..* revision ${whole}$`))
      }
      assert.strictEqual((yield* ArchiveReader.open(archive, {})).log.last.index, 7)
      assert.strictEqual((yield* ArchiveReader.open(archive, { index: 7 }, undefined, true)).log.last.index, 7)
    })
  )
})

describe("an archive", { tags: "slow" }, () => {
  const program = { machines: { shop: ShopLive }, size: 3, seed: 1 }

  /** Records two packs of 12 commands. A snapshot lies between the indices of the first. */
  const recorded = Effect.suspend(() => {
    let onCommit = (_id: string, _index: number): unknown => undefined
    const observe = ({ after }: { readonly after: { readonly id: string; readonly commitIndex: number } }) =>
      void onCommit(after.id, after.commitIndex)
    return inCluster(
      { ...program, observe, settings: trickling },
      Effect.fnUntraced(function*({ archive, cluster, uploadBase }) {
        const { shop } = yield* whileTimePasses(packingClient({ endpoints: cluster.ids }, connect(cluster), false))
        const leader = yield* cluster.awaitLeader
        const follower = at(cluster.ids.filter((id) => id !== leader), 0)
        yield* cluster.isolate(follower)
        const first = yield* whileTimePasses(burst(shop, 12))
        onCommit = (id, index) => id === follower && index > at(first, 1).index && cluster.network.isolate(id)
        yield* Effect.andThen(cluster.heal, TestClock.adjust(200))
        const { index: base } = yield* whileTimePasses(uploadBase(follower))
        assert.include(first.slice(1, -2).map(({ index }) => index), base)
        const second = yield* whileTimePasses(burst(shop, 12))
        yield* TestClock.adjust("3 seconds")
        assert.strictEqual(cluster.figure3.packs.count, 2)
        return { archive, base, indices: [...first, ...second].map(({ index }) => index) }
      })
    )
  }).pipe(Effect.cached, Effect.runSync)

  it.effect("is replayed from and to each command of its packs", () =>
    Effect.gen(function*() {
      const { archive, indices } = yield* recorded
      for (const [i, index] of indices.entries()) {
        assert.deepStrictEqual(yield* totalsIn({ archive, to: index }), Arr.range(1, i + 1))
        assert.deepStrictEqual(yield* totalsIn({ archive, from: index }), Arr.range(i + 1, 24))
      }
    }))

  it.effect("claims no verified state for a command whose pack follows the last snapshot", () =>
    Effect.gen(function*() {
      const steps = yield* all(MachineHistory.replay(ShopLive, { archive: (yield* recorded).archive }))
      assert.deepStrictEqual(steps.map(({ isStateVerified }) => isStateVerified), Arr.replicate(false, 24))
    }))

  it.effect("is restored with exactly the commands up to a revision inside a pack", () =>
    Effect.gen(function*() {
      const { archive, base, indices } = yield* recorded
      for (const index of [at(indices, 0), base, base + 1, at(indices, 20)]) {
        const shop = yield* clientOf(Shop, yield* Archived.restore(archive, index, { ...program, size: 1 }))
        assert.strictEqual(yield* whileTimePasses(shop.Total()), indices.indexOf(index) + 1)
      }
    }).pipe(quietly))
})
