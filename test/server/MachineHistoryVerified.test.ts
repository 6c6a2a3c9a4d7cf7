/** Replays with handlers that have changed since, and the records of the servers that show it. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Sessions } from "../../src/domain/Session.ts"
import * as Replayer from "../../src/server/history/Replayer.ts"
import * as Sources from "../../src/server/history/Sources.ts"
import { Steps } from "../../src/server/history/Steps.ts"
import { replay } from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { definitionsOf } from "../../src/services/machine/typed/Definition.ts"
import * as SessionContent from "../../src/services/snapshot-content/SessionContent.ts"
import { whileTimePasses } from "../../src/testing/TestCluster.ts"
import { all, assertFails, clientOf, inCluster } from "./bank.ts"

const proceduresUpTo = (most: number) => {
  const sale = {
    payload: { cents: Schema.Int.check(Schema.makeFilter((cents) => cents <= most)) },
    success: Schema.Int
  }
  return {
    commands: [Rpc.make("Sell", sale), Rpc.make("Order", { ...sale, primaryKey: ({ cents }) => String(cents) })],
    queries: [Rpc.make("Count", { success: Schema.Int })],
    event: Schema.Int
  }
}

const procedures = proceduresUpTo(100)
const Shop = Machine.make("shop", procedures)
const Shop2 = Machine.make("shop", { ...procedures, version: 2, previous: Shop })

/** The state has the net amounts. Each part is a fee that a handler adds to them. */
const handlersWith = ({ event = 0, modifies = false, order = 0, sell = 0, state = 0 }) => {
  const book = (fee: number) => (sales: ReadonlyArray<number>, { cents }: { readonly cents: number }) => {
    const next = modifies ? sales as Array<number> : [...sales]
    next.push(cents + state)
    return Result.succeed({ state: next, result: cents + fee, events: [cents + event] })
  }
  return { Sell: book(sell), Order: book(order), Count: (sales: ReadonlyArray<number>) => Result.succeed(sales.length) }
}

type Edits = Parameters<typeof handlersWith>[0]

const empty = { state: Schema.Array(Schema.Int), initial: [] }
const shopWith = (edits: Edits) => Shop.implement(empty)(handlersWith(edits))
const nextWith = (edits: Edits) => Shop2.implement(empty)(handlersWith(edits))

const uploaded = TestClock.adjust("3 seconds")

/** A snapshot follows the first three commands. Their session keeps only the third reply. */
const recording = Effect.runSync(Effect.cached(
  inCluster(
    { machines: { shop: shopWith({}) } },
    Effect.fnUntraced(function*({ archive, cluster, restartWith, stop }) {
      const shop = yield* clientOf(Shop, cluster.client)
      for (const call of [shop.Sell({ cents: 1 }), shop.Order({ cents: 2 }), shop.Sell({ cents: 3 })]) yield* call
      yield* uploaded
      yield* stop("n1")
      yield* restartWith("n1", { machines: { shop: shopWith({}) } })
      yield* TestClock.adjust("10 seconds")
      yield* shop.Sell({ cents: 4 })
      return yield* Effect.as(uploaded, archive)
    })
  )
))

const flagsOf = (step: object): string =>
  ["isStateVerified", "isResultVerified", "areEventsVerified"].map((name) => Number(Reflect.get(step, name))).join("")

const logged = <A, E>(steps: Stream.Stream<A, E>) =>
  Effect.suspend(() => {
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    return Effect.map(Effect.provide(Stream.runCollect(steps), logger), (steps) => ({ steps, log: lines.join("\n") }))
  })

const stepsOf = (source: Sources.Source, machine: ReturnType<typeof shopWith>) => {
  const chain = definitionsOf(machine) ?? assert.fail("no handlers")
  const steps = new Steps(chain, machine.definition)
  return Stream.unwrap(Replayer.run(source, { name: "shop", isAlone: false, chain, steps, from: 0, upgrade: false }))
}

describe("a replay", { tags: "slow" }, () => {
  it.effect("says on each step what a snapshot verifies", () =>
    Effect.gen(function*() {
      const archive = yield* recording
      const upgraded = Machine.upgrade(shopWith({}), nextWith({ sell: 7, state: 7, event: 7 }))
      for (const steps of [replay(shopWith({}), { archive }), replay(upgraded, { archive, upgrade: true })]) {
        assert.deepStrictEqual((yield* all(steps)).map(flagsOf), ["101", "111", "111", "000"])
      }
    }))

  it.effect.each(
    [
      ["state", /up to entry \d+, these handlers compute another state/],
      ["order", /at entry \d+, these handlers compute another result/],
      ["sell", /at entry \d+, these handlers compute another result/],
      ["event", /at entry \d+, these handlers compute other events/]
    ] as const
  )("fails before its first step after an edit of %s", ([part, message]) =>
    Effect.gen(function*() {
      const archive = yield* recording
      const edited = shopWith({ [part]: 7 })
      const upgraded = Machine.upgrade(edited, nextWith({ [part]: 7 }))
      yield* assertFails(Stream.take(replay(upgraded, { archive, upgrade: true }), 1), "Differs", message)
      const error = yield* Effect.flip(all(Stream.take(replay(edited, { archive }), 1)))
      const to = Number(/pass to: (\d+)/.exec(error.message)?.[1])
      assert.deepStrictEqual((yield* all(replay(edited, { archive, to }))).map(flagsOf), ["000", "000", "000"])
    }))

  it.effect("gives the steps before a snapshot that it can't read", () =>
    Effect.gen(function*() {
      const intact = yield* recording
      const name = [...intact.objects.keys()].filter((one) => one.endsWith(".snapshot")).toSorted().at(-1) ?? ""
      const bytes = intact.objects.get(name) ?? assert.fail("no snapshot")
      intact.objects.set(name, bytes.map((byte, at) => at === bytes.length - 30 ? byte ^ 1 : byte))
      yield* Effect.addFinalizer(() => Effect.sync(() => intact.objects.set(name, bytes)))
      const steps = replay(shopWith({}), { archive: intact })
      assert.deepStrictEqual((yield* all(Stream.take(steps, 3))).map(flagsOf), ["000", "000", "000"])
      yield* assertFails(steps, "Unreadable", /damaged/)
    }))

  it.effect("fails if a handler or the reader modifies a state", () =>
    Effect.gen(function*() {
      const archive = yield* recording
      yield* assertFails(replay(shopWith({ modifies: true }), { archive }), "Differs", /these handlers comput/)
      const clearing = Stream.tap(
        replay(shopWith({}), { archive }),
        ({ state }) => Effect.sync(() => (state as Array<number>).fill(0))
      )
      assert.instanceOf(yield* Effect.catchDefect(Stream.runDrain(clearing), Effect.succeed), TypeError)
    }))

  it.effect("verifies no step of a range in which the cluster has dropped sessions", () =>
    Effect.gen(function*() {
      const source = yield* Sources.ofArchive(yield* recording, {})
      const withoutSessions = (content: Sources.Content): Sources.Content =>
        Stream.unwrap(Effect.gen(function*() {
          let state: ReadonlyArray<Uint8Array> = []
          const { level } = yield* SessionContent.read(
            content,
            (rest) => Effect.map(Stream.runCollect(rest), (pieces) => void (state = pieces))
          )
          return SessionContent.write(new Sessions().capture(), Stream.fromIterable(state), level)
        }))
      const checks = source.checks.map((one) =>
        "snapshot" in one ? { ...one, snapshot: withoutSessions(one.snapshot) } : one
      )
      const { log, steps } = yield* logged(stepsOf({ ...source, checks }, shopWith({})))
      assert.deepStrictEqual(steps.map(flagsOf), ["001", "011", "001", "000"])
      assert.include(log, "the cluster has dropped sessions")
      assert.include(
        (yield* Effect.flip(all(stepsOf({ ...source, checks }, shopWith({ state: 1 }))))).message,
        "has dropped sessions"
      )
    }))

  it.effect("warns of a command of level 8 that an edited filter refuses", () =>
    Effect.gen(function*() {
      const source = yield* Sources.ofArchive(yield* recording, {})
      const content = SessionContent.withLevel(source.content, { level: 8, index: 1 })
      const stricter = Machine.make("shop", proceduresUpTo(3)).implement(empty)(handlersWith({}))
      const { log, steps } = yield* logged(stepsOf({ ...source, content, checks: [] }, stricter))
      assert.lengthOf(steps, 3)
      assert.include(log, `the schema refuses the command of entry ${source.last}`)
    }))
})

it.effect("a replay shows the commands of a machine that the cluster has dropped since", () =>
  inCluster({ machines: { shop: shopWith({}) } }, ({ archive, cluster, uploadBase }) =>
    Effect.gen(function*() {
      const shop = yield* clientOf(Shop, cluster.client)
      yield* whileTimePasses(shop.Sell({ cents: 5 }))
      yield* whileTimePasses(cluster.dropMachine("shop"))
      yield* whileTimePasses(uploadBase("n1"))
      yield* TestClock.adjust("5 seconds")
      const steps = yield* all(replay(shopWith({}), { archive }))
      assert.deepStrictEqual(steps.map(({ isStateVerified, state }) => [state, isStateVerified]), [[[5], false]])
    })))
