/**
 * Tests the turn loop alone, with a core made for the test.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type { Command } from "../../../../src/domain/Command.ts"
import { type Event, ticked } from "../../../../src/domain/Event.ts"
import type { NodeState } from "../../../../src/domain/NodeState.ts"
import { step } from "../../../../src/domain/Step.ts"
import * as TurnLoop from "../../../../src/services/node/loops/TurnLoop.ts"
import { OwnEntries, type Source } from "../../../../src/services/node/own-entries/OwnEntries.ts"
import { PendingRequests } from "../../../../src/services/node/waiting/PendingRequests.ts"
import * as Handoffs from "../../../../src/services/scheduling/Handoffs.ts"
import { leading } from "../../../domain/Changes.ts"
import { node, received } from "../../../domain/Given.ts"

const heard = received("n2", { _tag: "RequestVoteResponse", term: 1, voteGranted: true })

/**
 * A loop whose steps only return `commands`. Records the events that the steps get. The test
 * controls the disk and the state.
 */
const looping = Effect.fnUntraced(
  function*(commands: ReadonlyArray<Command>, initial = node(), sources: Array<Source> = []) {
    const seen: Array<Event> = []
    const given = {
      isDiskBusy: false,
      commitIndex: initial.commitIndex,
      diskWritingSinceMs: Infinity,
      isApplyStalled: false,
      hasRoom: true,
      /** Changes that the steps make to the state. */
      changes: {} as Partial<NodeState>
    }
    const observed: Array<NodeState> = []
    const taking: typeof step = (before, event) => {
      seen.push(event)
      return { state: { ...before, commitIndex: given.commitIndex, ...given.changes }, commands }
    }
    const requests = new PendingRequests({ timeoutMs: 1000, waitingMax: 10, waitingBytesMax: 1000 })
    const clock = yield* Clock.Clock
    const turns = TurnLoop.make(initial, yield* Handoffs.make)
    const options: Omit<TurnLoop.Options, "interpret"> = {
      ownEntries: new OwnEntries(sources, turns.offer),
      step: taking,
      now: () => Number(clock.monotonicTimeNanosUnsafe()) / 1e6,
      requests,
      isDiskBusy: () => given.isDiskBusy,
      diskWritingSinceMs: () => given.diskWritingSinceMs,
      applyStall: () => given.isApplyStalled ? { work: "Apply" as const, from: 1, to: 2, ms: 600 } : undefined,
      hasRoom: () => given.hasRoom,
      onTurn: (state) => void observed.push(state)
    }
    const loop = { ...turns, run: (interpret: TurnLoop.Options["interpret"]) => turns.run({ ...options, interpret }) }
    const proposed = () =>
      seen.flatMap((event) => event._tag === "Propose" ? [event.proposals.map(({ requestId }) => requestId)] : [])
    return { given, loop, observed, proposed, requests, seen }
  }
)

const propose = (requestId: number, bytes = 1): Event => ({
  _tag: "Propose",
  proposals: [{ requestId, bytes: new Uint8Array(bytes), sequenced: undefined }]
})

const settle = Effect.forEach(Array.from({ length: 10 }), () => Effect.yieldNow, { discard: true })

const announce: Command = { _tag: "AnnounceRole", role: "Follower", term: 1, leaderId: undefined }

describe("the reads of several callers", () => {
  it.effect("share an event only with reads of the same kind and turn", () =>
    Effect.gen(function*() {
      const { loop, seen } = yield* looping([])
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      loop.read([1], "Lease")
      loop.read([2], "Round")
      loop.read([3, 4], "Round")
      yield* settle
      loop.read([5], "Round")
      yield* settle
      assert.deepStrictEqual(seen.filter(({ _tag }) => _tag === "Read"), [
        { _tag: "Read", requestIds: [1], by: "Lease" },
        { _tag: "Read", requestIds: [2, 3, 4], by: "Round" },
        { _tag: "Read", requestIds: [5], by: "Round" }
      ])
    }))
})

describe("proposals", () => {
  /** A leader whose log has one committed entry. */
  const asLeader = Effect.gen(function*() {
    const looped = yield* looping([], { ...leading().state("n1"), deadlineMs: Infinity })
    yield* Effect.forkChild(looped.loop.run(() => Effect.void), { startImmediately: true })
    return looped
  })

  it.effect("are refused before the core if they come too early", () =>
    Effect.gen(function*() {
      const leader = { ...leading().state("n1"), deadlineMs: Infinity }
      const { loop, requests, seen } = yield* looping([], leader, [{
        entriesDue: () => "TooEarly",
        refusesReads: () => true
      }])
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      loop.offer({ _tag: "Read", requestIds: [99], by: "Round" })
      const error = yield* Effect.flip(Effect.callback<Uint8Array, { readonly _tag: string }>((resume) => {
        loop.offer(propose(requests.proposal(0, 1, resume)))
      }))
      assert.deepStrictEqual([error._tag, seen, loop.hasProposals()], ["Overloaded", [], false])
    }))

  it.effect("keep their order when callers share an event", () =>
    Effect.gen(function*() {
      const { loop, proposed } = yield* asLeader
      const call = (requestId: number): void =>
        loop.propose(Object.freeze([{ requestId, bytes: new Uint8Array(1), sequenced: undefined }]))
      call(1)
      call(2)
      loop.offer(propose(3))
      call(4)
      yield* settle
      call(5)
      assert.isTrue(loop.hasProposals())
      yield* settle
      assert.deepStrictEqual([proposed(), loop.hasProposals()], [[[1, 2, 3, 4], [5]], false])
    }))

  it.effect("wait while the disk is busy, and then become one batch", () =>
    Effect.gen(function*() {
      const { given, loop, proposed } = yield* asLeader
      given.isDiskBusy = true
      for (const id of [1, 2]) loop.offer(propose(id))
      yield* settle
      loop.offer(propose(3))
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(proposed(), [])
      given.isDiskBusy = false
      loop.onDiskIdle()
      yield* settle
      assert.deepStrictEqual(proposed(), [[1, 2, 3]])
    }))

  it.effect("wait for the previous batch to be committed, but not for long", () =>
    Effect.gen(function*() {
      const { given, loop, proposed } = yield* asLeader
      given.commitIndex--
      loop.offer(propose(1))
      yield* settle
      for (const id of [2, 3]) loop.offer(propose(id))
      yield* settle
      assert.deepStrictEqual(proposed(), [[1]])
      yield* TestClock.adjust(6)
      assert.deepStrictEqual(proposed(), [[1], [2, 3]])
    }))

  it.effect("wait no more once they are many bytes, because the core limits the work for a stalled disk", () =>
    Effect.gen(function*() {
      const { given, loop, proposed } = yield* asLeader
      given.isDiskBusy = true
      loop.offer(propose(1, 1 << 19))
      yield* settle
      assert.deepStrictEqual(proposed(), [])
      loop.offer(propose(2, 1 << 19))
      yield* settle
      assert.deepStrictEqual(proposed(), [[1, 2]])
    }))

  it.effect("wait while the log is full, and go to the core just before their callers give up, to be refused", () =>
    Effect.gen(function*() {
      const leader = leading().state("n1")
      const full = { ...leader, settings: { ...leader.settings, logEntriesMax: 1 }, deadlineMs: Infinity }
      const { loop, proposed, requests } = yield* looping([], full)
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      const clock = yield* Clock.Clock
      const id = requests.proposal(Number(clock.monotonicTimeNanosUnsafe()) / 1e6, 1, () => {})
      loop.offer(propose(id))
      yield* TestClock.adjust(799)
      assert.deepStrictEqual(proposed(), [])
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(proposed(), [[id]])
    }))

  it.effect("go to the core at once on a server that does not lead, whatever the disk does", () =>
    Effect.gen(function*() {
      const { given, loop, proposed } = yield* looping([])
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      given.isDiskBusy = true
      loop.offer(propose(1))
      yield* settle
      assert.deepStrictEqual(proposed(), [[1]])
    }))
})

describe("a disk that is at one write for two election timeouts", () => {
  it.effect("is reported to a leader with every tick, before the waiting proposals, and to no other server", () =>
    Effect.gen(function*() {
      for (
        const [initial, expected] of [
          [leading().state("n1"), ["DiskStalled", "Propose"]],
          [node(), [
            "Propose"
          ]]
        ] as const
      ) {
        const { given, loop, seen } = yield* looping([], { ...initial, deadlineMs: Infinity })
        yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
        const clock = yield* Clock.Clock
        given.diskWritingSinceMs = Number(clock.monotonicTimeNanosUnsafe()) / 1e6
        yield* TestClock.adjust(599)
        loop.offer(ticked)
        yield* settle
        yield* TestClock.adjust(1)
        // After a pause of the process, a message may be handled before the end of the write.
        loop.offer(heard)
        yield* settle
        assert.deepStrictEqual(seen.splice(0).map(({ _tag }) => _tag), ["Ticked", "Received"])
        loop.offer(ticked)
        loop.offer(propose(1))
        yield* settle
        assert.deepStrictEqual(seen.map(({ _tag }) => _tag), [...expected, "Ticked"])
      }
    }))
})

describe("a heartbeat beyond the applied entries", () => {
  it.effect.each([[false, ["Persist"]], [true, ["Send", "Persist"]]] as const)(
    "gets an early answer only if the disk is busy: %j",
    ([isDiskBusy, expected]) =>
      Effect.gen(function*() {
        const follower = node({ terms: [1] })
        const prev = { term: 1, index: 1 }
        const heartbeat = received("n2", {
          _tag: "AppendEntries",
          term: 1,
          prev,
          entries: [],
          leaderCommit: 0,
          round: 1
        })
        const { given, loop } = yield* looping(step(step(follower, heartbeat, 0).state, heartbeat, 0).commands)
        const done: Array<string> = []
        yield* Effect.forkChild(loop.run(({ _tag }) => Effect.sync(() => void done.push(_tag))))
        given.isDiskBusy = isDiskBusy
        loop.offer(heartbeat)
        yield* settle
        assert.deepStrictEqual(done, [...expected])
      })
  )
})

describe("a disk that is full", () => {
  it.effect("ends a leadership only if the others have committed entries that this server cannot store", () =>
    Effect.gen(function*() {
      const { given, loop, seen } = yield* looping([], { ...leading().state("n1"), deadlineMs: Infinity })
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      const clock = yield* Clock.Clock
      given.hasRoom = false
      given.diskWritingSinceMs = Number(clock.monotonicTimeNanosUnsafe()) / 1e6
      yield* TestClock.adjust(60_000)
      loop.offer(ticked)
      yield* settle
      assert.deepStrictEqual(seen.splice(0).map(({ _tag }) => _tag), ["Ticked"])
      given.commitIndex += 1
      loop.offer(heard)
      loop.offer(ticked)
      yield* settle
      assert.deepStrictEqual(seen.map(({ _tag }) => _tag), ["Received", "DiskStalled", "Ticked"])
    }))
})

describe("a state machine that has stalled", () => {
  it.effect("is reported to every server with every turn, before proposals and before the time", () =>
    Effect.gen(function*() {
      for (const initial of [leading().state("n1"), node()]) {
        const { given, loop, seen } = yield* looping([], { ...initial, deadlineMs: Infinity })
        yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
        given.isApplyStalled = true
        for (const event of [ticked, propose(1), heard]) loop.offer(event)
        yield* settle
        assert.deepStrictEqual(seen.map(({ _tag }) => _tag), ["Received", "ApplyStalled", "Propose", "Ticked"])
        given.isApplyStalled = false
        loop.offer(heard)
        yield* settle
        assert.strictEqual(seen.at(-1)?._tag, "Received")
      }
    }))
})

describe("a turn", () => {
  it.effect("reports the time after the events that arrived while the process was held up", () =>
    Effect.gen(function*() {
      const { loop, seen } = yield* looping([])
      for (const event of [ticked, heard, { _tag: "Read", requestIds: [1], by: "Round" } as const]) loop.offer(event)
      yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
      yield* Effect.yieldNow
      assert.deepEqual(seen.map(({ _tag }) => _tag), ["Received", "Read", "Ticked"])
    }))

  it.effect("ends where the node stops: later commands are not executed", () =>
    Effect.gen(function*() {
      const { loop } = yield* looping([announce, announce])
      let done = 0
      const interpret = () =>
        Effect.sync(() => {
          done++
          loop.close()
        })
      loop.offer(heard)
      yield* Effect.forkChild(loop.run(interpret), { startImmediately: true })
      yield* Effect.yieldNow
      assert.strictEqual(done, 1)
    }))
})

describe("the observers", () => {
  const cluster = leading()
  const leader = { ...cluster.state("n1"), deadlineMs: Infinity }
  const follower = { ...cluster.state("n2"), deadlineMs: Infinity, log: leader.log, commitIndex: leader.commitIndex }
  const read: Event = { _tag: "Read", requestIds: [1], by: "Round" }

  /** Returns how often the observers are called in one turn with these events. */
  const callsIn = Effect.fnUntraced(function*(
    initial: NodeState,
    events: ReadonlyArray<Event>,
    changes: Partial<NodeState> = {}
  ) {
    const { given, loop, observed, seen } = yield* looping([], initial)
    given.changes = changes
    for (const event of events) loop.offer(event)
    yield* Effect.forkChild(loop.run(() => Effect.void), { startImmediately: true })
    yield* TestClock.adjust(0)
    assert.includeDeepMembers(seen, [...events])
    return observed.length
  })

  it.effect("skip a turn in which a leader only confirms reads or counts answers", () =>
    Effect.gen(function*() {
      for (const events of [[read], [heard], [heard, read]]) assert.strictEqual(yield* callsIn(leader, events), 0)
    }))

  const turns: Record<string, Parameters<typeof callsIn>> = {
    "a leader commits": [leader, [heard], { commitIndex: leader.commitIndex + 1 }],
    "a leader's log changes": [leader, [heard], { log: node().log }],
    "a leader steps down": [leader, [heard], follower],
    "a server becomes the leader": [follower, [heard], leader],
    "a leader's timer fires beside a read": [leader, [read, ticked]],
    "a follower gets a message": [follower, [heard]]
  }

  it.effect.each(Object.entries(turns))(
    "see a turn in which %s",
    ([, turn]) => Effect.map(callsIn(...turn), (calls) => assert.strictEqual(calls, 1))
  )
})
