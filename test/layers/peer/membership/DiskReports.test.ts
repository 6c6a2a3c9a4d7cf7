/** The disk that counts from the later index wins, if two have the same id. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Configuration from "../../../../src/domain/Configuration.ts"
import * as ConfigurationHistory from "../../../../src/domain/ConfigurationHistory.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import { tombstoneOf } from "../../../../src/layers/peer/membership/PeerDisks.ts"
import type * as StorageMemory from "../../../../src/layers/storage/StorageMemory.ts"
import type { NodeView } from "../../../../src/services/Transport.ts"
import { disk, newDisk, refusal, runAndStop, three } from "../../peerDisks.ts"
import { admittedDisk, hello, patient, rawClient, startNode } from "../../peerNode.ts"

const two = Configuration.ofVoters(["n1", "n2"])

/** Starts the transport of the disk's server, usually n2. The test plays its node. */
const start = Effect.fnUntraced(function*(of: StorageMemory.Disk, first = three, urls = new Map<string, string>()) {
  const n2 = yield* startNode({ id: of.identity.nodeId, urls, disk: of, ...patient })
  let view: NodeView = {
    configurations: ConfigurationHistory.beginning({ index: 0, configuration: first }),
    snapshotIndex: 0,
    commitIndex: 0,
    lastIndex: 0,
    leaderId: undefined
  }
  const change = (fields: Partial<NodeView>) =>
    Effect.suspend(() => {
      view = { ...view, ...fields }
      return n2.reconfigure(view.configurations.latest)
    })
  n2.useView?.(() => view)
  yield* change({})
  return {
    hello: (yield* rawClient(n2.url, PeerRpc.PeerRpcs)).Hello,
    hasStopped: Effect.map(
      Effect.forkChild(n2.diskRefused, { startImmediately: true }),
      (fiber) => fiber.pollUnsafe() !== undefined
    ),
    contacts: n2.contacts,
    change,
    append: (...added: ReadonlyArray<readonly [number, Configuration.Configuration]>) =>
      Effect.suspend(() => {
        const entries = added.map(([index, configuration]) => ({ index, configuration }))
        return change({ configurations: ConfigurationHistory.appended(view.configurations, entries) })
      }),
    install: (index: number, configuration: Configuration.Configuration) =>
      change({ configurations: ConfigurationHistory.beginning({ index, configuration }), snapshotIndex: index })
  }
})

/** A call of n3, which has met n1. */
const n3 = (digit: string, since = 0): PeerRpc.Greeting => ({
  ...hello,
  diskId: disk(digit),
  disks: [["n1", disk("1")]],
  since: [["n3", since]]
})

/** A call of n1, with its knowledge of `id`. */
const n1 = (diskId: string | undefined, since = 0, id = "n3"): PeerRpc.Greeting => ({
  ...hello,
  from: "n1",
  diskId: disk("1"),
  disks: diskId === undefined ? [] : [[id, diskId]],
  since: [[id, since]]
})

/** Starts n2, which knows n3 with the disk a from index 5 on. */
const startKnowing = Effect.fnUntraced(function*(of?: StorageMemory.Disk) {
  const n2 = yield* start(of ?? (yield* admittedDisk("n2")))
  yield* n2.hello(n1(disk("a"), 5))
  return n2
})

describe("a server that knows a former disk", () => {
  it.live("accepts a disk that joined later, and refuses all earlier ones, also after a restart", () =>
    Effect.gen(function*() {
      const own = yield* admittedDisk("n2")
      yield* runAndStop(Effect.flatMap(startKnowing(own), (n2) => n2.hello(n3("c", 30))))
      const n2 = yield* start(own)
      yield* n2.hello(n1(disk("b"), 20))
      for (const former of [n3("a", 5), n3("b", 20)]) assert.strictEqual((yield* refusal(n2.hello(former))).since, 30)
      assert.isTrue((yield* n2.hello(n3("c"))).isMember)
    }))

  it.live("refuses a disk that has not joined later, even after a snapshot", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.install(40, three)
      for (const other of [n3("b"), n3("b", 5)]) {
        assert.strictEqual((yield* refusal(n2.hello(other))).reason, "CallerDisk")
      }
    }))

  it.live("ignores the index of a server that has met none of the same disks", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      const refused = yield* refusal(n2.hello({ ...n3("b", 30), disks: [["n1", disk("f")]] }))
      assert.deepStrictEqual([refused.reason, refused.since], ["CallerDisk", 0])
    }))

  it.live("forgets it if one message removes and adds the id, and doesn't learn it again from a report", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.append([10, two], [11, three])
      yield* n2.hello(n1(disk("a"), 5))
      assert.strictEqual(new Map((yield* n2.hello(n3("b"))).disks).get("n3"), disk("b"))
    }))

  it.live("keeps the new disk while its log catches up with earlier replacements", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.hello(n3("c", 30))
      for (const index of [10, 20]) {
        yield* n2.append([index, two])
        yield* n2.append([index + 1, three])
      }
      assert.strictEqual((yield* refusal(n2.hello(n3("d")))).since, 30)
    }))

  it.live("forgets it when another server reports an addition that its own log lacks", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.hello(n1(undefined, 10))
      assert.isTrue((yield* n2.hello(n3("b"))).isMember)
    }))

  it.live("keeps a disk when another server reports an addition that its own log has passed", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.append([40, three])
      const { disks, since } = yield* n2.hello(n1(undefined, 10))
      assert.strictEqual((yield* refusal(n2.hello(n3("b")))).reason, "CallerDisk")
      // n1 adopts the disk only with an index that reaches its own.
      assert.deepStrictEqual([new Map(disks).get("n3"), since], [disk("a"), [["n3", 10]]])
    }))

  // n1 has replayed the addition after a restart, and has believed the first disk that answered.
  it.live("keeps a disk against a report of another one, if its own log has passed the index", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.append([20, three])
      yield* n2.hello(n1(disk("b"), 15))
      assert.strictEqual((yield* refusal(n2.hello(n3("b")))).reason, "CallerDisk")
    }))

  it.live("refuses a former disk that has kept its index, while a downgrade has dropped that of the member", () =>
    Effect.gen(function*() {
      const n2 = yield* start(yield* admittedDisk("n2"))
      yield* n2.append([40, three])
      yield* n2.hello(n1(disk("b")))
      assert.strictEqual((yield* refusal(n2.hello(n3("a", 25)))).reason, "CallerDisk")
    }))

  it.live("accepts a disk that joined during the changes that its snapshots hide", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      for (const index of [40, 50]) yield* n2.install(index, three)
      assert.isTrue((yield* n2.hello(n3("b", 30))).isMember)
    }))

  // Otherwise it would refuse the joiner as a leader, which has no index before its first snapshot.
  it.live("asks again if a snapshot hides a replacement while its connections stay open", () =>
    Effect.gen(function*() {
      const urls = new Map<string, string>()
      const n1 = yield* start(yield* admittedDisk("n1"), three, urls)
      yield* n1.hello({ ...n3("a"), to: "n1", disks: [] })
      const n2 = yield* start(yield* admittedDisk("n2"), three, urls)
      const knows = (diskId: string | undefined) =>
        Effect.repeat(n2.contacts ?? assert.fail(), {
          until: ([first, second]) => first?.problem === undefined && second?.diskId === diskId,
          schedule: Schedule.spaced(10)
        })
      yield* knows(disk("a"))
      yield* n2.change({ lastIndex: 5 })
      const joining = Configuration.make({ voters: ["n1", "n2"], learners: ["n3"] })
      yield* n1.append([10, two], [11, joining])
      yield* n2.install(20, joining)
      yield* knows(undefined)
      yield* n2.change({ leaderId: "n2" })
      assert.isTrue((yield* n2.hello({ ...n3("b"), disks: [], standing: "Waiting" })).isMember)
    }))

  it.live("keeps the tombstone of a disk that names a later index", () =>
    Effect.gen(function*() {
      const n2 = yield* startKnowing()
      yield* n2.hello(n1(tombstoneOf(disk("a"))))
      assert.isTrue((yield* refusal(n2.hello(n3("a", 30)))).isCopy)
    }))
})

describe("a new server", () => {
  const former = n1(disk("a"), 5, "n2")
  const asLearner = Configuration.make({ voters: ["n1", "n3"], learners: ["n2"] })
  const waiting = [
    ["no list", Configuration.unknown],
    ["a list of the others", Configuration.ofVoters(["n1", "n3"])]
  ] as const

  it.live.each(waiting)(
    "that waits with %s stops only for the leader's refusal",
    ([, first]) =>
      Effect.gen(function*() {
        const n2 = yield* start(newDisk("n2"), first)
        yield* refusal(n2.hello({ ...former, isLeader: false }))
        yield* n2.change({ leaderId: "n3" })
        // An earlier version doesn't say whether it leads.
        yield* refusal(n2.hello(former))
        assert.isFalse(yield* n2.hasStopped)
        yield* refusal(n2.hello({ ...former, isLeader: true }))
        assert.isTrue(yield* n2.hasStopped)
      })
  )

  it.live.each(waiting)(
    "that has waited with %s reports the index of its first snapshot",
    ([, first]) =>
      Effect.gen(function*() {
        const own = newDisk("n2")
        yield* runAndStop(Effect.gen(function*() {
          const n2 = yield* start(own, first)
          yield* n2.install(30, asLearner)
          assert.deepStrictEqual((yield* n2.hello(former)).since, [["n2", 30]])
          assert.isFalse(yield* n2.hasStopped)
        }))
        assert.deepStrictEqual((yield* (yield* start(own)).hello(former)).since, [["n2", 30]])
      })
  )

  it.live("has no index if it votes in its first snapshot, because it was never added", () =>
    Effect.gen(function*() {
      const n2 = yield* start(newDisk("n2"), Configuration.unknown)
      yield* n2.install(30, three)
      yield* refusal(n2.hello(former))
      assert.isTrue(yield* n2.hasStopped)
    }))

  it.live("takes no index from a server that has believed its disk, and stops for the next refusal", () =>
    Effect.gen(function*() {
      const own = newDisk("n2")
      const n2 = yield* start(own)
      const { since } = yield* n2.hello({ ...n1(own.identity.diskId, 15, "n2"), from: "n3", diskId: disk("3") })
      yield* refusal(n2.hello(former))
      assert.deepStrictEqual([since, yield* n2.hasStopped], [undefined, true])
    }))
})

it.live("a caller is told that it is no member only once its removal is committed", () =>
  Effect.gen(function*() {
    const n2 = yield* startKnowing()
    yield* n2.append([10, two])
    assert.isUndefined((yield* n2.hello(n3("a"))).absentAt)
    yield* n2.change({ commitIndex: 12 })
    assert.strictEqual((yield* n2.hello(n3("a"))).absentAt, 12)
    yield* n2.append([13, three])
    assert.isUndefined((yield* n2.hello(n3("a"))).absentAt)
  }))
