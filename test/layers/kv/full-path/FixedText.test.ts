/**
 * The texts of failed commands. Sessions keep them in the replicated state and evict by size, so at
 * the feature levels 0 and 1, all versions must answer with the same bytes.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import { type BasicCommand, codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import type { Operation } from "../../../../src/layers/kv/full-path/Operations.ts"
import { all, bytes, get, make, one, put, range, remove, txn, write } from "../store/coordinated.ts"

const longKey = "k".repeat(5000)
const large = (key: string): Operation => ({ _tag: "Put", key: bytes(key), value: new Uint8Array((8 << 20) + 1) })
const many = Array.from({ length: 129 }, (_, i) => get(one(`k${i}`)))
const notText: Operation = { _tag: "Put", key: Uint8Array.of(0xff), value: bytes("") }

const failing: ReadonlyArray<readonly [text: string, command: BasicCommand]> = [
  ["a key must not be empty", write(put("", ""))],
  ["a key has at most 4096 bytes, and this one has 5000", write(put(longKey, ""))],
  [
    "the start and the end of a range have at most 4097 bytes, and one of these has 5000",
    write(remove(range("a", longKey)))
  ],
  ["give either lease or keepLease, not both", write(put("a", "", { lease: 1, keepLease: true }))],
  ["a value has at most 8388608 bytes, and this one has 8388609", write(large("a"))],
  [
    "compare[0]: a key must not be empty",
    write(txn([{ keys: one(""), is: "=", to: { _tag: "Version", version: 0 } }], [put("a", "")]))
  ],
  ["then[1]: a key must not be empty", write(txn([], [put("a", ""), put("", "")]))],
  ["else[0]: then[0]: a key must not be empty", write(txn([], [put("a", "")], [txn([], [put("", "")])]))],
  ["a transaction has at most 128 operations, including nested ones", write(txn([], [put("a", ""), ...many]))],
  [
    "the transaction changes the key \"ü\\n\" twice: it may put each key only once, and not delete it as well",
    write(txn([], [put("ü\n", ""), remove(all)]))
  ],
  [
    "the transaction changes a key twice: it may put each key only once, and not delete it as well",
    write(txn([], [notText, notText]))
  ],
  ["ttlMs must be a whole number from 1 to 9000000000000", { _tag: "GrantLease", ttlMs: 0 }],
  [
    "the results exceed 10 MiB: request fewer keys, for example with a limit",
    write(txn([], [put("c", ""), get(all), get(all)]))
  ]
]

const texts = [
  "a key must not be empty",
  "a key has at most 4096 bytes of UTF-8",
  "a value has at most 8388608 bytes, and this one has 8388609"
]
const earlier: ReadonlyArray<Protocol.Command> = [
  { _tag: "Delete", key: "" },
  { _tag: "Delete", key: longKey },
  { _tag: "Put", key: "a", value: new Uint8Array((8 << 20) + 1) }
]

/** A server with a value that two gets of one transaction can't return together. */
const filled = Effect.fnUntraced(function*(level: number) {
  const server = make({ level })
  yield* server.old.propose({ _tag: "Put", key: "big", value: new Uint8Array(6 << 20) })
  return server
})

/** Returns the bytes with which a server answers. */
const answered = ({ machine }: ReturnType<typeof make>, command: Uint8Array) =>
  Effect.map(machine.apply([{ index: 9, term: 1, command }]), ([result]) => Buffer.from(result ?? []))

/** Returns the command as clients of Titan 0.1.0 send it. */
const encoded = (command: Protocol.Command) => {
  let sent = new Uint8Array()
  const propose = (bytes: Uint8Array) => Effect.sync(() => (sent = new Uint8Array(bytes)))
  return Effect.as(Effect.exit(Protocol.wire.on({ propose, read: () => Effect.never }).propose(command)), () => sent)
}

describe("the answer to a command that fails", () => {
  it.effect("at level 1, has the text of the first version with that level, byte for byte", () =>
    Effect.gen(function*() {
      const server = yield* filled(1)
      for (const [text, command] of failing) {
        // 0: understood, 2: a result of the store, 4: the case `Invalid`.
        const head = [0, 2, 4, ...(text.length < 128 ? [Buffer.byteLength(text)] : assert.fail("a long text"))]
        const expected = Buffer.concat([Buffer.from(head), Buffer.from(text)])
        assert.deepStrictEqual(yield* answered(server, codecs.command.encode(command)), expected, text)
      }
    }))

  it.effect("in the protocol of Titan 0.1.0, has the same text up to level 1", () =>
    Effect.gen(function*() {
      for (const level of [0, 1]) {
        const server = yield* filled(level)
        for (const [i, command] of earlier.entries()) {
          const answer = yield* answered(server, (yield* encoded(command))())
          assert.strictEqual(answer.subarray(-(texts[i] ?? "").length).toString(), texts[i])
          assert.isBelow(answer.length, (texts[i] ?? "").length + 40)
        }
      }
    }))

  it.effect("from level 2 on, has the same size whatever its text, and clients get the text", () =>
    Effect.gen(function*() {
      const server = yield* filled(2)
      const sizes = new Set<number>()
      for (const [text, command] of failing) {
        sizes.add((yield* answered(server, codecs.command.encode(command))).length)
        assert.deepStrictEqual(yield* server.execute(command), { _tag: "Invalid", message: text })
      }
      assert.strictEqual(sizes.size, 1)
      const earlierSizes = new Set<number>()
      for (const command of earlier) earlierSizes.add((yield* answered(server, (yield* encoded(command))())).length)
      assert.strictEqual(earlierSizes.size, 1)
      const key = `${"x".repeat(4000)}ü`
      const long = yield* server.run(txn([], [put(key, ""), put(key, "")]))
      assert.match(
        long._tag === "Invalid" ? long.message : "",
        /^the transaction changes the key "x+….* twice: it may put/
      )
    }))
})
