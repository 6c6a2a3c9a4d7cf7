/**
 * An edited helper function whose effect a later command overwrites. It needs a real server,
 * because a simulated one logs no checksums of states.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { Entry } from "../../src/domain/Entry.ts"
import type { Source } from "../../src/layers/storage/backups/Restore.ts"
import { explained } from "../../src/server/history/Failures.ts"
import * as PastState from "../../src/server/history/PastState.ts"
import * as Replayer from "../../src/server/history/Replayer.ts"
import { Steps } from "../../src/server/history/Steps.ts"
import * as Machine from "../../src/services/Machine.ts"
import * as HandlerEntries from "../../src/services/machine/encoding/HandlerEntries.ts"
import { commandIn } from "../../src/services/machine/interface/EntryCommand.ts"
import { definitionsOf } from "../../src/services/machine/typed/Definition.ts"
import { record } from "../layers/recordedCluster.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { all, assertFails } from "./bank.ts"

const Shelf = Machine.make("shelf", {
  commands: [Rpc.make("SetPrice", { payload: { cents: Schema.Int }, success: Schema.Int })],
  queries: [Rpc.make("Price", { success: Schema.Int })]
})

const rounded = (cents: number): number => cents - cents % 100

const shelfWith = (stored: typeof rounded, told: typeof rounded = Number) =>
  Shelf.implement({ state: Schema.Int, initial: 0 })({
    SetPrice: (_, { cents }) => Result.succeed({ state: stored(cents), result: told(cents) }),
    Price: Result.succeed
  })

type Live = ReturnType<typeof shelfWith>

const healthy = shelfWith(Number)
const edited = shelfWith(rounded)

const checkIn = (entry: Entry) => HandlerEntries.decode(commandIn(entry) ?? new Uint8Array())

const inMemory = ({ content, snapshot }: Source) =>
  Effect.map(
    Stream.runCollect(Stream.map(content, (bytes) => Uint8Array.from(bytes))),
    (pieces) => ({ index: snapshot.last.index, content: Stream.fromIterable(pieces) })
  )

/** Sets the price to 105 and then to 200. Checksums and a snapshot follow each command. */
const recording = Effect.runSync(Effect.cached(
  Effect.gen(function*() {
    const { backup, client, entries } = yield* record(() => healthy.layer)
    yield* healthy.on(client).read({ _tag: "Price" })
    const base = yield* Effect.flatMap(backup, inMemory)
    const setPrice = Effect.fnUntraced(function*(cents: number) {
      yield* healthy.on(client).propose({ _tag: "SetPrice", cents })
      const { index: at } = entries.findLast(({ payload }) => payload._tag === "SessionCommand") ?? assert.fail("lost")
      const isCovered = () => entries.map(checkIn).some((one) => one?._tag === "State" && one.index >= at)
      yield* Effect.repeat(Effect.sleep(50), { until: isCovered, times: 800 })
      return { at, snapshot: yield* Effect.flatMap(backup, inMemory) }
    })
    const first = yield* setPrice(105)
    const second = yield* setPrice(200)
    return { base, first, second, log: entries.filter(({ index }) => index > base.index) }
  }).pipe(Effect.scoped, quietly)
))

type Recording = Effect.Success<typeof recording>
type Snapshot = Recording["base"]

/** Replaces the leader's checks in the log, and removes those for which `change` returns none. */
const withChecks = (
  recorded: Recording,
  change: (check: HandlerEntries.Entry) => HandlerEntries.Entry | undefined
): Recording => ({
  ...recorded,
  log: recorded.log.map((entry): Entry => {
    const check = checkIn(entry)
    if (check === undefined) return entry
    const next = change(check)
    return { ...entry, payload: next ? { _tag: "Command", bytes: HandlerEntries.encode(next) } : { _tag: "Noop" } }
  })
})

const targetOf = (live: Live) => ({
  name: "shelf",
  isAlone: true,
  chain: definitionsOf(live) ?? assert.fail("no handlers")
})

const replayOf = (live: Live, { base, log }: Recording, snapshots: ReadonlyArray<Snapshot>) => {
  const target = targetOf(live)
  const checks = snapshots.map(({ content, index }) => ({ index, snapshot: content }))
  const range = { base: base.index, from: 0, last: base.index + log.length, omitted: 0 }
  const source = { ...range, content: base.content, entries: Stream.grouped(Stream.fromIterable(log), 2), checks }
  const steps = new Steps(target.chain, live.definition)
  const replayed = Stream.unwrap(Replayer.run(source, { ...target, steps, from: 0, upgrade: false }))
  return Stream.mapError(replayed, (error) => explained(error, true))
}

/** Asks for the state after the entry `at`, by default the first command. Only `edited` fails. */
const assertNoticed = ({ base, first, log }: Recording, next: Snapshot, message: RegExp, at = first.at) =>
  Effect.promise(async () => {
    const outcomeOf = (live: Live): Promise<string> =>
      PastState.stored(targetOf(live), {
        isAlone: true,
        base: base.index,
        last: at,
        content: Stream.toAsyncIterable(base.content),
        entries: Stream.toAsyncIterable(Stream.succeed(log.filter(({ index }) => index <= at))),
        extended: Stream.toAsyncIterable(Stream.succeed(log)),
        nextSnapshot: { index: next.index, content: Stream.toAsyncIterable(next.content) }
      }).then(() => "answered", String)
    assert.strictEqual(await outcomeOf(healthy), "answered")
    assert.match(await outcomeOf(edited), message)
  })

it.live.each([true, false])(
  "a replay gives no step that a logged checksum contradicts (with a later snapshot: %s)",
  (hasSnapshot) =>
    Effect.gen(function*() {
      const recorded = yield* recording
      const steps = (live: Live) => replayOf(live, recorded, hasSnapshot ? [recorded.second.snapshot] : [])
      assert.deepStrictEqual((yield* all(steps(healthy))).map((step) => Reflect.get(step, "state")), [105, 200])
      yield* assertFails(Stream.take(steps(edited), 1), "Differs", /compute another state/)
      yield* assertFails(Stream.take(steps(shelfWith(Number, rounded)), 1), "Differs", /compute other results/)
    })
)

it.live("a past state is compared with the first checksum after it, even if a second one follows soon", () =>
  Effect.gen(function*() {
    const recorded = yield* recording
    const checks = recorded.log.flatMap((entry) => checkIn(entry) ?? [])
    const statesFirst = checks.toSorted((a, b) => Number(a._tag === "Sums") - Number(b._tag === "Sums"))
    yield* assertNoticed(withChecks(recorded, () => statesFirst.shift()), recorded.second.snapshot, /another state/)
  }))

it.live("a past state is compared with a snapshot that comes before the next checksum", () =>
  Effect.gen(function*() {
    const recorded = yield* recording
    const { first, second } = recorded
    const sparse = withChecks(recorded, (one) => one._tag === "State" && one.index < second.at ? undefined : one)
    yield* assertNoticed(sparse, first.snapshot, /another state/)
  }))

it.live("a later snapshot doesn't excuse a past state that differs under another version of Node", () =>
  Effect.gen(function*() {
    const recorded = yield* recording
    const older = withChecks(recorded, (one) => one._tag === "State" ? { ...one, engine: "1.0" } : one)
    yield* assertNoticed(older, recorded.second.snapshot, /another state.*V8 1\.0/)
  }))

it.live("a past state is refused if only an earlier checksum reveals the edit", () =>
  Effect.gen(function*() {
    const recorded = yield* recording
    const { log, second } = recorded
    yield* assertNoticed(recorded, second.snapshot, /another state/, log.at(-1)?.index)
  }))
