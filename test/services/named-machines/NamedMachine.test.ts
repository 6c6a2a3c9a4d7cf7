/** Tests the state of machines beside the store, with batches and snapshots made by hand. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Renumbering } from "../../../src/domain/Numbering.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import { requestTo, StateMachine } from "../../../src/services/StateMachine.ts"
import { bytes, journal, text } from "../journal.ts"

const command = (name: string, content: string): Uint8Array => requestTo(name, bytes(content))
const opening = (name: string, level = 0): Uint8Array => NamedRequests.encodeOpening({ name, level })
const opened = text(Reply.success(new Uint8Array()))
const refused = text(Reply.unreadable)

/** Creates a server's store with journals, whose commands need level 1 if they begin with "new". */
const serverWith = Effect.fnUntraced(function*(...names: ReadonlyArray<string>) {
  const calls: Array<string> = []
  const journalOf = (name: string) =>
    journal({
      levels: {
        supported: 1,
        neededFor: (request) => text(request).startsWith("new") ? 1 : 0,
        onLevel: (level, index) => void calls.push(`${name} has level ${level} since ${index}`)
      },
      renumber: ({ after, by }: Renumbering) => Effect.sync(() => void calls.push(`${name} adds ${by} after ${after}`))
    })
  const layer = KeyValueStore.layerWithMachines(Object.fromEntries(names.map((name) => [name, journalOf(name)])))
  const machine = yield* Effect.provide(StateMachine, layer)
  let index = 0
  return {
    machine,
    calls,
    apply: (...batch: ReadonlyArray<Uint8Array>) =>
      Effect.map(machine.apply(batch.map((command) => ({ index: ++index, term: 1, command }))), (all) => all.map(text)),
    read: (name: string) => Effect.map(machine.query(command(name, "")), text),
    snapshot: Effect.flatMap(machine.snapshot, Stream.mkUint8Array),
    restore: (content: Uint8Array) => machine.restore(Stream.succeed(content))
  }
})

describe("a batch with a command, an opening and a command", () => {
  const log = [
    command("a", "early"),
    opening("a"),
    command("a", "first"),
    command("a", "new-early"),
    opening("a", 1),
    command("a", "new")
  ]

  it.effect("has the same results wherever a server divides it", () =>
    Effect.gen(function*() {
      for (let end = 0; end < log.length; end++) {
        const { apply, read } = yield* serverWith("a")
        const results = [...yield* apply(...log.slice(0, end)), ...yield* apply(...log.slice(end))]
        assert.deepStrictEqual(results, [refused, opened, "1", refused, opened, "2"], `divided at ${end}`)
        assert.strictEqual(yield* read("a"), "first new")
      }
    }))
})

describe("a snapshot with machines", () => {
  it.effect("restores a machine at level 1, and tells it so", () =>
    Effect.gen(function*() {
      const first = yield* serverWith("a", "b")
      const second = yield* serverWith("a", "b")
      yield* first.apply(opening("a"), opening("b"), opening("a", 1))
      yield* second.restore(yield* first.snapshot)
      assert.deepStrictEqual(second.calls, ["a has level 1 since 3"])
      assert.deepStrictEqual(yield* second.apply(command("a", "new"), command("b", "new")), ["1", refused])
    }))

  it.effect("gives each machine its own content, whichever others a program has, and in whichever order", () =>
    Effect.gen(function*() {
      const first = yield* serverWith("closed", "orders", "ledger")
      const second = yield* serverWith("ledger", "orders")
      for (const { apply } of [first, second]) {
        yield* apply(opening("orders"), opening("ledger"), command("orders", "tea"), command("ledger", "paid"))
      }
      const snapshot = yield* first.snapshot
      assert.deepStrictEqual(yield* second.snapshot, snapshot)
      const third = yield* serverWith("orders", "more", "ledger")
      yield* third.restore(snapshot)
      assert.deepStrictEqual(yield* Effect.forEach(["orders", "ledger", "more"], third.read), ["tea", "paid", ""])
    }))
})

describe("the renumbering after a recovery", () => {
  it.effect("reaches each open machine, and the entries that have raised their levels", () =>
    Effect.gen(function*() {
      const first = yield* serverWith("a", "b", "closed")
      const second = yield* serverWith("a", "b")
      yield* first.apply(opening("a", 1), command("a", "x"), opening("b", 1))
      yield* first.machine.renumber?.({ after: 2, by: 500 }) ?? assert.fail("no renumber")
      assert.deepStrictEqual(first.calls.slice(2), ["a adds 500 after 2", "b adds 500 after 2"])
      yield* second.restore(yield* first.snapshot)
      assert.deepStrictEqual(second.calls, ["a has level 1 since 1", "b has level 1 since 503"])
    }))
})
