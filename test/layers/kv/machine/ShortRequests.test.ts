import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import { queues } from "../../../../src/features/queue/server/QueueExtension.ts"
import * as Wire from "../../../../src/layers/kv/fast-path/Wire.ts"
import { codecs as newer, isNew, type StoreCommand } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Machine from "../../../../src/layers/kv/machine/Machine.ts"
import { isPut } from "../../../../src/layers/kv/machine/ShortRequests.ts"
import { LocalStore } from "../../../../src/layers/kv/store/LocalStore.ts"
import type { Committed } from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { all, put, remove, write } from "../store/coordinated.ts"

const { command: older } = Wire.codecs({
  command: Protocol.Command,
  result: Protocol.Result,
  query: Protocol.Query,
  answer: Protocol.Answer
})

/** Encodes a put of any key, valid or not. */
const rawPut = (key: Uint8Array, value: Uint8Array, keyBytes = key.length) =>
  Uint8Array.of(1, keyBytes >> 8, keyBytes, ...key, ...value)

const texts = ["a", "b", "key-1", "key-2", "é", "😀", "\u0000"]

const drawCommand = (below: (limit: number) => number): Uint8Array => {
  const key = texts[below(texts.length)] ?? ""
  const value = new Uint8Array(below(2000)).fill(below(256))
  const operations: ReadonlyArray<StoreCommand> = [
    write(put(key, "new")),
    write(put(key, "leased", { lease: 7 })),
    write(remove(all)),
    { _tag: "GrantLease", lease: 7, ttlMs: 1000 },
    { _tag: "RevokeLease", lease: 7 }
  ]
  switch (below(16)) {
    case 0:
      return older.encode({ _tag: "Put", key, value, ifRevision: below(50) })
    case 1:
      return older.encode({ _tag: "Delete", key })
    case 2:
      return rawPut(new Uint8Array(), value)
    case 3:
      return rawPut(Uint8Array.of(0x61, 0xff), value)
    case 4:
      return rawPut(Uint8Array.of(0x61), new Uint8Array(), 2 + below(9))
    case 5:
      return rawPut(new Uint8Array(Protocol.keyBytesMax + below(2)).fill(0x61), value)
    case 6:
      return new Uint8Array(below(4)).fill(1)
    case 7:
    case 8:
      return newer.command.encode(operations[below(operations.length)] ?? write(remove(all)))
    default:
      return older.encode({ _tag: "Put", key, value })
  }
}

const contentOf = (store: LocalStore) =>
  Effect.map(Effect.flatMap(store.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

describe("gets that are answered from their bytes", () => {
  it.effect("have the answers of decoded ones", () =>
    Effect.gen(function*() {
      const store = new LocalStore(1 << 20)
      store.state.raiseLevel(2)
      const machine = Machine.make(store, queues, Infinity)
      const decoding = Protocol.wire.serve(Machine.textMachine(store))
      const keys = [...texts, "x".repeat(5000), "none"].map((key) => new TextEncoder().encode(key))
      for (const [i, key] of keys.slice(0, 6).entries()) {
        yield* machine.apply([{ index: i + 1, term: 1, command: rawPut(key, new Uint8Array(i * 1000).fill(i)) }])
      }
      for (const key of [...keys, new Uint8Array(), Uint8Array.of(0x61, 0xff)]) {
        const query = Uint8Array.of(1, ...key)
        assert.deepStrictEqual(new Uint8Array(yield* machine.query(query)), yield* decoding.query(query))
      }
    }))
})

describe("values that a program gets", () => {
  it.effect("share no memory, so that it can transfer one to another thread", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: Store.layer, seed: 1 })
      const node = cluster.node("n1")
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        const client = Protocol.wire.on(cluster.client)
        const value = new Uint8Array(200).fill(7)
        yield* client.propose({ _tag: "Put", key: "a", value })
        const get = Uint8Array.of(1, 0x61)
        const two = yield* Effect.all([node.read(get), node.read(get), node.readAll([get]), node.readStale(get)])
        const first = yield* client.read({ _tag: "Get", key: "a" })
        const second = yield* client.read({ _tag: "Get", key: "a" })
        assert(first._tag === "Found" && second._tag === "Found")
        structuredClone(first.value, { transfer: [first.value.buffer as ArrayBuffer] })
        structuredClone(two[0], { transfer: [two[0].buffer as ArrayBuffer] })
        assert.deepStrictEqual(new Uint8Array(second.value), value)
        const left = [two[1], ...two[2].map((exit) => Exit.isSuccess(exit) ? exit.value : get), two[3].answer]
        for (const answer of left) assert.deepStrictEqual(answer.slice(-200), value)
        assert.deepStrictEqual(new Set(left.map(({ buffer }) => buffer)).size, 3)
      }))
    }))
})

describe("puts that are applied from their bytes", () => {
  for (const level of [0, 1, 2]) {
    it.effect(`have the results and the state of decoded ones, at level ${level}`, () =>
      Effect.gen(function*() {
        const below = randomBelow(level)
        const store = new LocalStore(1 << 20)
        const reference = new LocalStore(1 << 20)
        for (const { state } of [store, reference]) state.raiseLevel(level)
        const machine = Machine.make(store, queues, Infinity)
        const referenceMachine = Machine.make(reference, queues, Infinity)
        const decoding = Protocol.wire.serve(Machine.textMachine(reference))
        let index = 0
        let puts = 0
        for (let batch = 0; batch < 300; batch++) {
          const commands = Array.from({ length: 1 + below(8) }, (): Committed => ({
            index: ++index,
            term: 1,
            command: drawCommand(below)
          }))
          const expected: Array<Uint8Array> = []
          for (const one of commands) {
            if (isPut(one.command)) puts++
            expected.push(...yield* (isNew(one.command) ? referenceMachine : decoding).apply([one]))
          }
          assert.deepStrictEqual(yield* machine.apply(commands), expected)
        }
        assert.isAbove(puts, 300)
        assert.isTrue((yield* contentOf(store)).equals(yield* contentOf(reference)))
        assert.deepStrictEqual([...store.leases.all()], [...reference.leases.all()])
      }))
  }

  it("are only those whose key and value are certainly valid", () => {
    const value = new Uint8Array(3)
    const longest = new Uint8Array(Protocol.keyBytesMax).fill(0x61)
    assert.isTrue(isPut(rawPut(longest, value)))
    assert.isFalse(isPut(rawPut(Uint8Array.of(...longest, 0x61), value)))
    assert.isFalse(isPut(rawPut(Uint8Array.of(0xc3, 0xa9), value)))
    assert.isTrue(isPut(Buffer.concat([rawPut(longest, value), new Uint8Array(Protocol.valueBytesMax - 3)])))
    assert.isFalse(isPut(Buffer.concat([rawPut(longest, value), new Uint8Array(Protocol.valueBytesMax - 2)])))
  })
})
