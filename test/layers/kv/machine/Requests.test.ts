/**
 * Random commands, compared with the simple model of `referenceStore.ts`. Further servers start
 * from snapshots on the way, and must have the same state at the end.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { deepStrictEqual } from "node:assert"
import { Buffer } from "node:buffer"
import type * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import type { BasicCommand, StoreResult } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Compare, Keys, Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import * as ByteKeys from "../../../../src/layers/kv/store/ByteKeys.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { all, bytes, get, itemsOf, make, one, put, range, remove, txn, write } from "../store/coordinated.ts"
import * as Reference from "../store/referenceStore.ts"
import { changesOf } from "../store/storedText.ts"

type Server = ReturnType<typeof make>

const keys = ["a", "a/1", "a/2", "é", "\uffff", "😀", "z"].map((key) => new TextEncoder().encode(key))
  .concat(Uint8Array.of(0), Uint8Array.of(0xff, 0xff), new Uint8Array(70).fill(0x61))

class Draw {
  readonly below: (max: number) => number

  constructor(seed: number) {
    this.below = randomBelow(seed)
  }

  of<T>(all: readonly [T, ...ReadonlyArray<T>]): T {
    return all[this.below(all.length)] ?? all[0]
  }

  key(): Uint8Array {
    return keys[this.below(keys.length)] ?? new Uint8Array(1)
  }

  keys(): Keys {
    if (this.below(2) === 0) return { from: this.key() }
    return {
      from: this.below(4) === 0 ? new Uint8Array() : this.key(),
      to: this.below(3) === 0 ? new Uint8Array() : this.key()
    }
  }

  value(): Uint8Array {
    return new Uint8Array(this.of([0, 1, 3, 600])).fill(this.below(4))
  }

  /** Returns a past revision, or one that is a little too high. */
  revision(index: number): number {
    return this.below(index + 3)
  }

  get(index: number): Operation {
    const maybe = <K extends string, V>(name: K, value: V) => this.below(5) === 0 ? { [name]: value } : {}
    return {
      _tag: "Get",
      keys: this.keys(),
      ...maybe("limit", this.below(4)),
      ...maybe("keysOnly", true),
      ...maybe("countOnly", true),
      ...maybe("sortBy", this.of(["key", "value", "version", "createRevision", "revision"])),
      ...maybe("descending", true),
      ...maybe("revision", this.revision(index)),
      ...maybe("minRevision", this.revision(index)),
      ...maybe("maxRevision", this.revision(index)),
      ...maybe("minCreateRevision", this.revision(index)),
      ...maybe("maxCreateRevision", this.revision(index))
    }
  }

  compare(index: number): Compare {
    const revision = this.revision(index)
    return {
      keys: this.keys(),
      is: this.of(["=", "!=", "<", ">"]),
      to: this.of<Compare["to"]>([
        { _tag: "Value", value: this.value() },
        { _tag: "Version", version: this.below(4) },
        { _tag: "CreateRevision", revision },
        { _tag: "Revision", revision },
        { _tag: "Lease", lease: this.below(4) }
      ])
    }
  }

  some<T>(max: number, make: () => T): ReadonlyArray<T> {
    return Array.from({ length: this.below(max + 1) }, make)
  }

  operation(index: number, depth = 0): Operation {
    const previous = this.below(3) === 0 ? { previous: true } : {}
    switch (this.below(depth === 2 ? 6 : 8)) {
      case 0:
        return this.get(index)
      case 1:
        return { _tag: "Delete", keys: this.keys(), ...previous }
      case 2:
        return { _tag: "Put", key: this.key(), keepLease: true, ...previous }
      case 3:
        return { _tag: "Put", key: this.key(), value: this.value(), lease: 1 + this.below(4), ...previous }
      case 4:
      case 5:
        return { _tag: "Put", key: this.key(), value: this.value(), ...previous }
      default:
        return {
          _tag: "Txn",
          compare: this.some(2, () => this.compare(index)),
          then: this.some(3, () => this.operation(index, depth + 1)),
          else: this.some(2, () => this.operation(index, depth + 1))
        }
    }
  }

  command(index: number): BasicCommand {
    switch (this.below(14)) {
      case 0:
        return { _tag: "Compact", revision: this.revision(index) }
      case 1:
        return { _tag: "RevokeLease", lease: 1 + this.below(4) }
      case 2:
        return { _tag: "GrantLease", ttlMs: 1 + this.below(9000), lease: 1 + this.below(4) }
      default:
        return { _tag: "Write", operation: this.operation(index) }
    }
  }
}

const contentOf = (server: Server) =>
  Effect.map(Effect.flatMap(server.machine.snapshot, Stream.runCollect), (pieces) => Buffer.concat(pieces))

/** Starts another server from a snapshot that arrives in pieces of odd sizes. */
const restored = Effect.fnUntraced(function*(server: Server, next: number) {
  const content = yield* contentOf(server)
  const pieces = Array.from(
    { length: Math.ceil(content.length / 777) },
    (_, i) => content.subarray(i * 777, i * 777 + 777)
  )
  const other = make()
  yield* other.machine.restore(Stream.fromIterable(pieces))
  other.skipTo(next)
  return other
})

/** Returns the command in the protocol of Titan 0.1.0, if that has it. */
const oldCommandOf = (command: BasicCommand): Protocol.Command | undefined => {
  if (command._tag !== "Write" || command.operation._tag !== "Put") return undefined
  const { key, value, ...more } = command.operation
  const text = ByteKeys.toText(ByteKeys.ofBytes(key))
  return text === undefined || value === undefined || Object.keys(more).length > 1
    ? undefined
    : { _tag: "Put", key: text, value }
}

const check = Effect.fnUntraced(function*(seed: number) {
  const draw = new Draw(seed)
  const servers = [make()]
  let model = Reference.empty
  for (let index = 1; index <= 60; index++) {
    const command = draw.command(index)
    const results: Array<StoreResult> = []
    const context = `seed ${seed}, entry ${index}`
    const oldCommand = draw.below(2) === 0 ? oldCommandOf(command) : undefined
    for (const server of servers) {
      if (oldCommand === undefined) results.push(yield* server.execute(command))
      else assert.deepStrictEqual(yield* server.old.propose(oldCommand), { _tag: "Written", revision: index }, context)
    }
    if (command._tag === "Write" && Reference.changesTwice(command.operation)) {
      for (const result of results) assert.strictEqual(result._tag, "Invalid", context)
    } else {
      const [next, expected] = Reference.execute(model, command, index)
      for (const result of results) deepStrictEqual(result, expected, context)
      model = next
    }
    const [first] = servers
    if (draw.below(25) === 0 && first !== undefined) servers.push(yield* restored(first, index + 1))
  }
  const [first, ...others] = servers
  if (first === undefined) return
  const content = yield* contentOf(first)
  const description = yield* first.ask({ _tag: "Describe" })
  for (const other of others) {
    assert.isTrue((yield* contentOf(other)).equals(content), `seed ${seed}`)
    assert.deepStrictEqual(yield* other.ask({ _tag: "Describe" }), description)
    deepStrictEqual(changesOf(other.local), changesOf(first.local))
  }
})

describe("the coordination store", () => {
  it.effect(
    "gives the results of a simple model, and has the same state after a start from any snapshot",
    () => Effect.forEach(Array.from({ length: 80 }, (_, i) => i + 1), check, { discard: true }),
    { tags: "slow" }
  )
})

/** Creates a store with the keys "a" and "b", and attaches "b" to lease 7. The next entry is 4. */
const filled = Effect.fnUntraced(function*() {
  const server = make()
  yield* server.execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
  yield* server.run(put("a", "1"))
  yield* server.run(put("b", "2", { lease: 7 }))
  return server
})

const version = (keys: Keys, is: Compare["is"], expected: number): Compare => ({
  keys,
  is,
  to: { _tag: "Version", version: expected }
})

describe("a refused command", () => {
  const refuse = Effect.fnUntraced(function*(command: BasicCommand, expected: StoreResult | RegExp) {
    const server = yield* filled()
    const before = yield* contentOf(server)
    const result = yield* server.execute(command)
    if (expected instanceof RegExp) assert.match(result._tag === "Invalid" ? result.message : result._tag, expected)
    else deepStrictEqual(result, expected)
    assert.isTrue((yield* contentOf(server)).equals(before))
  })

  it.effect("says which lease, key or revision is missing, and changes nothing", () =>
    Effect.gen(function*() {
      yield* refuse(write(put("a", "", { lease: 8 })), { _tag: "LeaseNotFound", lease: 8 })
      yield* refuse({ _tag: "RevokeLease", lease: 8 }, { _tag: "LeaseNotFound", lease: 8 })
      yield* refuse({ _tag: "GrantLease", ttlMs: 1, lease: 7 }, { _tag: "LeaseExists", lease: 7 })
      const key = bytes("c")
      yield* refuse(write({ _tag: "Put", key }), { _tag: "KeyNotFound", key })
      yield* refuse(write(put("c", "", { keepLease: true })), { _tag: "KeyNotFound", key })
      yield* refuse(write(txn([], [put("a", ""), get(all, { revision: 9 })])), { _tag: "FutureRevision", revision: 4 })
      yield* refuse({ _tag: "Compact", revision: 4 }, { _tag: "FutureRevision", revision: 3 })
      yield* refuse({ _tag: "Compact", revision: 0 }, { _tag: "Compacted", revision: 0 })
    }))

  it.effect("names the invalid argument and its limit", () =>
    Effect.gen(function*() {
      const long = "k".repeat(4097)
      yield* refuse(write(put("", "")), /a key must not be empty/)
      yield* refuse(write(put(long, "")), /at most 4096 bytes, and this one has 4097/)
      yield* refuse(write(remove(one(""))), /a key must not be empty/)
      yield* refuse(
        write({ _tag: "Put", key: bytes("a"), value: new Uint8Array((8 << 20) + 1) }),
        /a value has at most/
      )
      yield* refuse(write(put("a", "", { lease: 7, keepLease: true })), /either lease or keepLease/)
      yield* refuse(write(txn([], [], [get(all), put(long, "")])), /^else\[1\]: a key has at most/)
      yield* refuse(write(txn([version(one(""), "=", 0)], [])), /^compare\[0\]: a key must not be empty/)
      yield* refuse(write(remove(range(`${long}0`, ""))), /the end of a range have at most 4097 bytes/)
      yield* refuse(write(remove(range("", `${long}0`))), /the end of a range have at most 4097 bytes/)
      yield* refuse({ _tag: "GrantLease", ttlMs: 0 }, /ttlMs must be a whole number from 1/)
      yield* refuse(write(txn([], [put("a", ""), txn([], [put("a", "")])])), /changes the key "a" twice/)
      yield* refuse(write(txn([], [put("a", ""), remove(range("a", "b"))])), /changes the key "a" twice/)
    }))

  it.effect("has more than 128 operations", () =>
    Effect.gen(function*() {
      const gets = (count: number) => Array.from({ length: count }, () => get(one("a")))
      const conditions = Array.from({ length: 129 }, () => version(one("a"), "=", 1))
      const server = yield* filled()
      assert.strictEqual((yield* server.run(txn(conditions.slice(1), gets(128), gets(128))))._tag, "Done")
      yield* refuse(write(txn(conditions, [])), /at most 128 operations/)
      yield* refuse(write(txn([], gets(129))), /at most 128 operations/)
      yield* refuse(write(txn([], gets(100), [txn([], gets(64), gets(64))])), /at most 128 operations/)
    }))

  it.effect("would return more than a message can hold", () =>
    Effect.gen(function*() {
      const server = make()
      for (const key of ["a", "b", "c"]) yield* server.run(put(key, "v".repeat(4 << 20)))
      const before = yield* contentOf(server)
      const large = [txn([], [put("d", ""), get(all)]), remove(all, { previous: true }), get(all)]
      for (const operation of large) {
        const result = yield* server.run(operation)
        assert.match(result._tag === "Invalid" ? result.message : result._tag, /the results exceed 10 MiB/)
      }
      const partial = yield* server.read(get(all))
      assert.isTrue(partial._tag === "Done" && partial.result._tag === "Got" && partial.result.more)
      assert.strictEqual((yield* server.read(get(all, { limit: 2 })))._tag, "Done")
      assert.isTrue((yield* contentOf(server)).equals(before))
    }))
})

describe("a range", () => {
  it.effect("can begin directly after the longest key", () =>
    Effect.gen(function*() {
      const server = make()
      const longest = "k".repeat(4096)
      for (const key of [longest, "l"]) yield* server.run(put(key, ""))
      const result = yield* server.read(get(range(`${longest}\0`, "")))
      assert.deepStrictEqual(itemsOf(result), ["l="])
    }))
})

describe("a transaction", () => {
  it.effect("compares and reads what its earlier operations have written", () =>
    Effect.gen(function*() {
      const server = yield* filled()
      const nested = txn([version(one("new"), "=", 1)], [get(all, { keysOnly: true })])
      const result = yield* server.run(txn([], [put("new", "3"), remove(one("a")), nested]))
      const ran = result._tag === "Done" && result.result._tag === "Ran" ? result.result.results.at(-1) : undefined
      assert.strictEqual(ran?._tag === "Ran" && ran.succeeded, true)
      assert.deepStrictEqual(ran?._tag === "Ran" ? ran.results : [], [{
        _tag: "Got",
        items: [
          { key: bytes("b"), value: bytes(""), createRevision: 3, revision: 3, version: 1, lease: 7 },
          { key: bytes("new"), value: bytes(""), createRevision: 4, revision: 4, version: 1, lease: 0 }
        ],
        count: 2,
        more: false
      }])
    }))

  it.effect("compares a range without keys like a key that does not exist", () =>
    Effect.gen(function*() {
      const server = yield* filled()
      const holds = (compare: Compare) =>
        Effect.map(
          server.read(txn([compare], [])),
          (answer) => answer._tag === "Done" && answer.result._tag === "Ran" && answer.result.succeeded
        )
      const none = range("x", "y")
      assert.isTrue(yield* holds(version(none, "=", 0)))
      assert.isFalse(yield* holds(version(none, ">", 0)))
      assert.isFalse(yield* holds({ keys: none, is: "!=", to: { _tag: "Value", value: bytes("1") } }))
      assert.isTrue(yield* holds(version(all, "=", 1)))
      assert.isFalse(yield* holds({ keys: all, is: "=", to: { _tag: "Value", value: bytes("1") } }))
    }))

  it.effect("is refused as a query if it can write", () =>
    Effect.gen(function*() {
      const answer = yield* (yield* filled()).read(txn([], [], [put("a", "")]))
      assert.match(answer._tag === "Invalid" ? answer.message : answer._tag, /must be a command/)
    }))
})

describe("leases", () => {
  it.effect("get the number of their command, and list their keys until a key leaves them", () =>
    Effect.gen(function*() {
      const server = yield* filled()
      assert.deepStrictEqual(yield* server.execute({ _tag: "GrantLease", ttlMs: 5, lease: 5 }), {
        _tag: "Granted",
        revision: 3,
        lease: 5,
        ttlMs: 5,
        grantRevision: 4
      })
      // The number 5 is taken.
      const granted = yield* server.execute({ _tag: "GrantLease", ttlMs: 5 })
      assert.strictEqual(granted._tag === "Granted" && granted.lease, 6)
      yield* server.run(put("c", "", { lease: 7 }))
      yield* server.old.propose({ _tag: "Put", key: "b", value: bytes("") })
      assert.deepStrictEqual(yield* server.ask({ _tag: "Leases", lease: 7 }), {
        _tag: "Leases",
        revision: 7,
        leases: [{ lease: 7, ttlMs: 1000, keys: [bytes("c")] }]
      })
      assert.deepStrictEqual(yield* server.ask({ _tag: "Leases", lease: 9 }), { _tag: "LeaseNotFound", lease: 9 })
      const listed = yield* server.ask({ _tag: "Leases" })
      assert.deepStrictEqual(listed._tag === "Leases" && listed.leases.map(({ lease }) => lease), [5, 6, 7])
      assert.deepStrictEqual(yield* server.execute({ _tag: "RevokeLease", lease: 7 }), {
        _tag: "Revoked",
        revision: 8,
        deleted: 1
      })
      assert.deepStrictEqual(itemsOf(yield* server.read(get(all))), ["a=1", "b="])
    }))
})
