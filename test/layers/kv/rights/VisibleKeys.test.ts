/** Compares the reads and watches of a limited token with a store that has only its keys. */
import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { StoreAnswer, WatchRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Keys, Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as WatchFrames from "../../../../src/layers/kv/full-path/WatchFrames.ts"
import { KeySet } from "../../../../src/layers/kv/rights/KeySet.ts"
import { ofBytes } from "../../../../src/layers/kv/store/ByteKeys.ts"
import { shortQueryKeysMax } from "../../../../src/layers/kv/store/Visits.ts"
import * as WatchHub from "../../../../src/layers/kv/watches/WatchHub.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { all, bytes, get, itemsOf, make, one, put, range, remove, txn } from "../store/coordinated.ts"
import { settle, small } from "../store/watching.ts"
import { scoped } from "./scoped.ts"

/** The last two have another order as text than as bytes. */
const letters = ["a", "b", "c", "\uffff", "😀"]

const makeRandom = (seed: number) => {
  const below = randomBelow(seed)
  const pick = <A>(from: ReadonlyArray<A>): A => from[below(from.length)] as A
  const word = (max: number) => Array.from({ length: 1 + below(max) }, () => pick(letters)).join("")
  const keys = (): Keys => pick([all, all, one(word(2)), range(word(2), ""), range(word(2), word(2))])
  return { below, pick, word, keys, prefixes: Array.from({ length: 1 + below(5) }, () => word(2)) }
}

/** Returns a store with all keys, and one that gets only the visible ones at the same revisions. */
const makeStores = ({ below, prefixes, word }: ReturnType<typeof makeRandom>) => {
  const full = make({ level: 3 })
  const model = make({ level: 3 })
  const change = Effect.gen(function*() {
    const keys = [...new Set(Array.from({ length: 1 + below(9) }, () => word(3)))]
    const visible = keys.filter((key) => prefixes.some((prefix) => key.startsWith(prefix)))
    const value = word(2)
    const deletion = below(6) === 0 ? remove(range(word(2), word(2))) : undefined
    const operation = (some: ReadonlyArray<string>) => deletion ?? txn([], some.map((key) => put(key, value)))
    assert.strictEqual((yield* full.run(operation(keys)))._tag, "Done")
    yield* model.run(operation(visible))
  })
  return { full, model, change }
}

const resultOf = (answer: StoreAnswer) => answer._tag === "Done" ? answer.result : answer

it.effect("reads and lists have the results of a store without the hidden keys", () =>
  Effect.gen(function*() {
    let items = 0
    for (let seed = 1; seed <= 15; seed++) {
      const random = makeRandom(seed)
      const { below, keys, pick, prefixes, word } = random
      const { change, full, model } = makeStores(random)
      const token = scoped(full, "shop", prefixes)
      yield* Effect.repeat(change, { times: 30 })
      for (let i = 0; i < 20; i++) {
        const operation: Operation = get(keys(), {
          limit: pick([0, 1, 3]),
          revision: pick([0, below(model.local.state.revision + 1)]),
          descending: below(2) === 0,
          sortBy: pick(["key", "key", "key", "value", "version", "revision"] as const),
          countOnly: below(8) === 0,
          minRevision: pick([0, 0, 0, 15])
        })
        const query = { _tag: pick(["Run", "RunAsEtcd"] as const), operation }
        assert.deepStrictEqual(resultOf(yield* token.ask(query)), resultOf(yield* model.ask(query)), `seed ${seed}`)
        const after = below(2) === 0 ? {} : { after: word(3) }
        const list = { _tag: "List", prefix: pick(["", word(1)]), limit: pick([1, 3, 100]), ...after } as const
        const listed = yield* token.old.read(list)
        const expected = yield* model.old.read(list)
        assert.deepStrictEqual(listed, { ...expected, revision: full.local.state.revision }, `seed ${seed}`)
        if (listed._tag === "Listed") items += listed.items.length
      }
    }
    assert.isAbove(items, 300)
  }))

/** Returns the changes of a watch, and a mark after each complete revision. */
const changesOf = (messages: ReadonlyArray<Uint8Array>) =>
  messages.flatMap(WatchFrames.decode).flatMap((event): ReadonlyArray<unknown> =>
    event._tag === "Changed" ? [event.changes, event.isLast ? [event.revision] : []].flat() : []
  )

const collect = Effect.fnUntraced(function*(stream: Stream.Stream<Uint8Array>) {
  const messages: Array<Uint8Array> = []
  const reading = Stream.runForEach(stream, (message) => Effect.sync(() => messages.push(new Uint8Array(message))))
  yield* Effect.forkScoped(reading, { startImmediately: true })
  return messages
})

it.effect("watches deliver the changes of a store without the hidden keys", () =>
  Effect.gen(function*() {
    let changes = 0
    for (let seed = 1; seed <= 20; seed++) {
      const random = makeRandom(seed)
      const { below, keys, pick, prefixes } = random
      const { change, full, model } = makeStores(random)
      const visible = new KeySet(prefixes.map((prefix) => ofBytes(bytes(prefix))))
      // Small slices end within revisions, and the watch of everything shares its encodings.
      const hub = WatchHub.make(full.local.changes, small)
      const modelHub = WatchHub.make(model.local.changes)
      const place = { clusterId: "here" }
      yield* collect(hub.watch({ keys: all }, place))
      const watches: Array<readonly [ReadonlyArray<Uint8Array>, ReadonlyArray<Uint8Array>]> = []
      for (let round = 0; round < 4; round++) {
        const request: WatchRequest = {
          keys: keys(),
          previous: below(2) === 0,
          ...pick([{}, { from: 1 + below(5 * round + 1) }]),
          ...pick([{}, {}, { only: "delete" as const }])
        }
        const seen = yield* collect(hub.watch(request, place, undefined, visible))
        watches.push([seen, yield* collect(modelHub.watch(request, place))])
        yield* Effect.repeat(change, { times: 4 })
      }
      yield* settle
      for (const [seen, expected] of watches) {
        assert.deepStrictEqual(changesOf(seen), changesOf(expected), `seed ${seed}`)
        changes += changesOf(seen).length
      }
    }
    assert.isAbove(changes, 500)
  }))

it.effect("a read visits only the first hidden key of each gap", () =>
  Effect.gen(function*() {
    const server = make({ level: 3 })
    yield* server.run(txn([], Array.from({ length: 100 }, (_, i) => put(`b${i}`, ""))))
    yield* server.run(txn([], [put("a", "1"), put("c", "2")]))
    const visited = vi.spyOn(server.local.state.keys, "valueAt")
    const answer = yield* scoped(server, "shop", ["a", "c"]).ask({ _tag: "Run", operation: get(all) })
    assert.deepStrictEqual(itemsOf(answer), ["a=1", "c=2"])
    assert.lengthOf(visited.mock.calls, 3)
  }))

it.effect("a read that needs a copy of the store leaves out hidden keys too", () =>
  Effect.gen(function*() {
    const server = make({ level: 3 })
    for (let i = 0; i <= shortQueryKeysMax; i += 100) {
      yield* server.run(txn([], Array.from({ length: 100 }, (_, j) => put(`b${i + j}`, "2"))))
    }
    yield* server.run(txn([], [put("a", "0"), put("b", "1"), put("c", "0")]))
    const operation = get(all, { sortBy: "value", limit: 1 })
    assert.deepStrictEqual(itemsOf(yield* scoped(server, "shop", ["b"]).ask({ _tag: "Run", operation })), ["b=1"])
  }))
