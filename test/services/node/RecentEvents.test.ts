/** Tests the events that a server records. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as RecentEvents from "../../../src/services/node/RecentEvents.ts"
import type { Contact } from "../../../src/services/Transport.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

const contact = (problem?: Contact["problem"]): Contact => ({
  id: "n1",
  problem,
  reason: undefined,
  ageMs: 0,
  roundTripMs: undefined
})

it.effect("records the failure of a leader, an election, a snapshot and a new member", () =>
  Effect.gen(function*() {
    const fake = FakeNode.make("n2")
    fake.status = { ...fake.status, role: "Follower", leaderId: "n1", term: 5, peers: [contact()] }
    const { events, node } = yield* RecentEvents.record(fake.service)
    const become = (status: Partial<typeof fake.status>) => {
      fake.status = { ...fake.status, ...status }
      return TestClock.adjust(500)
    }
    yield* become({ peers: [contact("ConnectionRefused")] })
    yield* become({ leaderId: undefined, role: "PreCandidate" })
    yield* become({ term: 6, role: "Candidate" })
    yield* become({ leaderId: "n2", role: "Leader" })
    yield* become({ peers: [contact()] })
    yield* become({ snapshot: { ...fake.status.snapshot, last: { term: 6, index: 70 } } })
    const configuration = Configuration.make({ voters: ["n2"], learners: ["n4"] })
    yield* become({ configuration, configurationIndex: 80 })
    const recorded = yield* events
    assert.deepStrictEqual(recorded.map(({ kind, text }) => [kind, text]), [
      ["Started", "n2 started"],
      ["Unreachable", "n1, the leader, stopped answering"],
      ["LeaderLost", "n2 hears nothing from its leader n1"],
      ["Election", "n2 asks the others for their votes"],
      ["Leader", "n2 was elected and leads"],
      ["Reachable", "n1 answers n2 again"],
      ["Snapshot", "n2 took a snapshot"],
      ["Members", "n4 joined, and does not vote yet"]
    ])
    assert.strictEqual((yield* node.status).lastEvent, recorded.at(-1)?.id)
  }))

it.effect("keeps elections, however many snapshots follow, and ignores members that have never answered", () =>
  Effect.gen(function*() {
    const fake = FakeNode.make("n2")
    fake.status = { ...fake.status, peers: [{ ...contact("ConnectionRefused"), ageMs: undefined }] }
    const { events } = yield* RecentEvents.record(fake.service)
    for (let index = 1; index <= 200; index++) {
      fake.status = { ...fake.status, snapshot: { ...fake.status.snapshot, last: { term: 1, index } } }
      yield* TestClock.adjust(500)
    }
    const recorded = yield* events
    assert.strictEqual(recorded.length, 65)
    assert.deepStrictEqual([recorded[0]?.kind, recorded.at(-1)?.index], ["Started", 200])
  }))

it.effect("notices an election at once, and when the leader before it stopped answering", () =>
  Effect.gen(function*() {
    const fake = FakeNode.make("n2")
    fake.status = { ...fake.status, role: "Follower", leaderId: "n1", term: 5, peers: [contact()] }
    let onTurn = () => {}
    const watching = { watch: (watcher: () => void) => Effect.sync(() => onTurn = watcher) } as never
    const { events } = yield* RecentEvents.record({ ...fake.service, watching })
    yield* TestClock.adjust(300)
    const peers = [{ ...contact("ConnectionRefused"), ageMs: 250 }]
    fake.status = { ...fake.status, role: "Leader", leaderId: "n2", term: 6, timeMs: 1000, peers }
    fake.measures.counts.led(6, "n2")
    onTurn()
    yield* TestClock.adjust(50)
    assert.deepStrictEqual((yield* events).slice(1).map(({ kind, timeMs }) => [kind, timeMs]), [
      ["Unreachable", 750],
      ["Leader", 1000]
    ])
  }))
