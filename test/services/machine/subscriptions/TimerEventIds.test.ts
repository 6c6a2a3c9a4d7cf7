import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TimeEntries from "../../../../src/services/machine/encoding/TimeEntries.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import { connect, RemindersLive } from "../../../fixtures/reminders.ts"
import { copyOf } from "../../../fixtures/replay.ts"
import { open } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const Command = Schema.TaggedUnion({
  Plan: { name: Schema.String, atMs: Schema.Int },
  Orders: { all: Schema.Array(Schema.String) },
  Sweep: {}
})

const Expired = Schema.Struct({ order: Schema.String })

/** Its timers emit an event for each order, and then set the timer "next" for a second later. */
const sweeping = (
  event: Schema.Codec<unknown, unknown> = Expired,
  eventOf = (order: string): unknown => ({ order }),
  version = 1
) =>
  StateMachine.make({
    version,
    command: Command,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Void,
    event,
    state: Schema.Array(Schema.String),
    initial: ["a"],
    usesTime: true,
    apply: (state, command, { timeMs }) => {
      const sweepAt = (atMs: number) => ({ atMs, command: { _tag: "Sweep" } as const })
      if (command._tag === "Orders") return { state: command.all, result: undefined }
      if (command._tag === "Plan") {
        return { state, result: undefined, timers: { [command.name]: sweepAt(command.atMs) } }
      }
      const next = sweepAt(timeMs - timeMs % 1000 + 1000)
      return { state, result: undefined, events: state.map(eventOf), timers: { next } }
    },
    respond: () => {}
  })

const { encode } = StateMachine.codec(Command)

/** Starts a machine from `backup`, and applies entries in the given term. */
const started = Effect.fnUntraced(function*(
  term: number,
  backup?: Uint8Array,
  { layer = sweeping().layer, level = firstLevel.timerEventIds }: {
    layer?: Layer.Layer<StateMachine.StateMachine>
    level?: number
  } = {}
) {
  const machine = yield* Effect.provide(StateMachine.StateMachine, layer, { local: true })
  if (backup !== undefined) yield* machine.restore(Stream.succeed(backup))
  let index = 100 * term
  machine.nodeHooks?.onTitanLevel?.(level, index)
  const apply = (command: Uint8Array) => machine.apply([{ index: ++index, term, command }])
  const idsAt = (at: number, count: number) =>
    Array.from({ length: count }, (_, place) => machine.nodeHooks?.delivery?.consumers.idOf(at, place) ?? "")
  yield* apply(TimeEntries.encode(1))
  return {
    machine,
    apply,
    idsAt,
    send: (command: typeof Command.Type) => apply(encode(command)),
    backup: Effect.flatMap(machine.snapshot, Stream.mkUint8Array),
    /** Advances the time, and returns the ids of the first events of that entry. */
    fire: (timeMs: number, count = 1) => Effect.map(apply(TimeEntries.encode(timeMs)), () => idsAt(index, count))
  }
})

const plan = { _tag: "Plan", name: "first", atMs: 1000 } as const

/** Returns a machine whose timer waits, and a backup of it. */
const planned = Effect.gen(function*() {
  const lost = yield* started(1)
  yield* lost.send(plan)
  return { lost, backup: yield* lost.backup }
})

describe("a timer that fires again after a restore", () => {
  it.effect("gives its event the same id, and so does the timer that it sets", () =>
    Effect.gen(function*() {
      const { backup, lost } = yield* planned
      const ids = [yield* lost.fire(1000), yield* lost.fire(2000)]
      const restored = yield* started(2, backup)
      assert.deepStrictEqual([yield* restored.fire(1500), yield* restored.fire(2500)], ids)
      assert.notDeepEqual(ids[0], ids[1])
    }))

  it.effect("keeps the ids of a fixed schedule that catches up on the times it has missed", () =>
    Effect.gen(function*() {
      const { layer } = StateMachine.make({
        command: Schema.Int,
        result: Schema.Void,
        query: Schema.Void,
        answer: Schema.Void,
        event: Schema.Int,
        state: Schema.Int,
        initial: 0,
        usesTime: true,
        apply: (state, dueMs) => {
          const bill = { atMs: dueMs + 1000, command: dueMs + 1000 }
          return { state, result: undefined, events: [dueMs], timers: { bill } }
        },
        respond: () => {}
      })
      const lost = yield* started(1, undefined, { layer })
      yield* lost.apply(StateMachine.codec(Schema.Int).encode(0))
      const restored = yield* started(2, yield* lost.backup, { layer })
      const ids = [yield* lost.fire(1000), yield* lost.fire(2000), yield* lost.fire(3000)]
      const late = [yield* restored.fire(9000), yield* restored.fire(9001)]
      const restarted = yield* started(3, yield* restored.backup, { layer })
      assert.deepStrictEqual([...late, yield* restarted.fire(9002)], ids)
    }))

  it.effect("keeps the id if a lost command had set it again for the same time", () =>
    Effect.gen(function*() {
      const { backup, lost } = yield* planned
      yield* lost.send(plan)
      assert.deepStrictEqual(yield* (yield* started(2, backup)).fire(1000), yield* lost.fire(1000))
    }))

  it.effect("gives new ids to events with other content, and to later firings at other times", () =>
    Effect.gen(function*() {
      const { backup, lost } = yield* planned
      const before = new Set([...yield* lost.fire(1000), ...yield* lost.fire(2000)])
      const restored = yield* started(2, backup)
      yield* restored.send({ _tag: "Orders", all: ["b", "a", "a"] })
      const after = [...yield* restored.fire(7000, 3), ...yield* restored.fire(8000, 3)]
      assert.deepStrictEqual(after.map((id) => before.has(id)), [false, true, false, false, false, false])
      assert.lengthOf(new Set(after), 6)
    }))

  it.effect("keeps the id in a release whose events have a further field that is undefined", () =>
    Effect.gen(function*() {
      const { backup, lost } = yield* planned
      const Noted = Schema.Struct({ note: Schema.optional(Schema.String), ...Expired.fields })
      const { layer } = sweeping(Noted, (order) => ({ note: undefined, order }))
      assert.deepStrictEqual(yield* (yield* started(2, backup, { layer })).fire(1000), yield* lost.fire(1000))
    }))

  it.effect("keeps the id if it was set before the cluster reached the feature level for these ids", () =>
    Effect.gen(function*() {
      const old = yield* started(1, undefined, { level: firstLevel.timerEventIds - 1 })
      yield* old.send(plan)
      const backup = yield* old.backup
      assert.deepStrictEqual(yield* old.fire(1000), ["1-103-0"])
      assert.deepStrictEqual(
        yield* (yield* started(2, backup)).fire(1000),
        yield* (yield* started(3, backup)).fire(1000)
      )
    }))
})

describe("the id of a timer's event", () => {
  it.effect("is new if a command sets an equal timer after the first one has fired", () =>
    Effect.gen(function*() {
      const { lost: one } = yield* planned
      const first = yield* one.fire(1000)
      yield* one.send(plan)
      assert.notDeepEqual(yield* one.fire(1001), first)
    }))

  it.effect("outlasts a snapshot, a switch of versions and a recovery", () =>
    Effect.gen(function*() {
      const next = sweeping(Expired, undefined, 2)
      const { layer } = StateMachine.upgrade(sweeping(), next, { event: () => ({ order: "converted" }) })
      const first = yield* started(1, undefined, { layer })
      yield* first.send(plan)
      const ids = yield* first.fire(1000)
      const second = yield* started(2, yield* first.backup, { layer })
      yield* second.apply(VersionEntries.encode(2))
      assert.deepStrictEqual(yield* second.fire(2000), yield* first.fire(2000))
      yield* second.machine.renumber?.({ after: 50, by: 5000 }) ?? Effect.void
      assert.deepStrictEqual(second.idsAt(5103, 1), ids)
    }))

  it.live("is read from the fixture reminders-1", () =>
    Effect.gen(function*() {
      const { offered } = yield* connect(yield* open(yield* copyOf("reminders-1"), () => RemindersLive.layer))
      assert.deepStrictEqual(yield* offered, { text: "now", id: "3cf44ce9f6e91a5ff70beaea20736ba5" })
    }).pipe(quietly))

  it.effect("never changes between releases, because receivers remember it", () =>
    Effect.gen(function*() {
      const { lost: one } = yield* planned
      assert.deepStrictEqual(
        [...yield* one.fire(1000), ...yield* one.fire(2000)],
        ["252c60008bad1668ae8bda0ab3f8821a", "37ad1d73927701d1b6803597e0382135"]
      )
    }))
})
