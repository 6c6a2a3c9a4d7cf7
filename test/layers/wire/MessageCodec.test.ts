import { assert, describe, it } from "@effect/vitest"
import type * as Entries from "../../../src/domain/Entry.ts"
import * as ConfigurationCodec from "../../../src/layers/wire/ConfigurationCodec.ts"
import * as MessageCodec from "../../../src/layers/wire/MessageCodec.ts"
import * as MessageFrame from "../../../src/layers/wire/MessageFrame.ts"
import type { PeerMessage } from "../../../src/services/Transport.ts"
import { everyMessage } from "../../contracts/transport.ts"
import { Draw, widest } from "../draw.ts"

const encode = (wire: MessageCodec.WireMessage): Uint8Array => MessageFrame.encode([wire])

const decode = (frame: Uint8Array): MessageCodec.WireMessage => {
  const messages = MessageFrame.decode(frame)
  return "problem" in messages ? assert.fail(messages.problem) : messages[0] ?? assert.fail("no message")
}

const travel = (message: PeerMessage): Uint8Array => encode(MessageCodec.toWire(message))

const counterMax = 2 ** 48 - 1

const draws = 3000
const messages: ReadonlyArray<PeerMessage> = Array.from({ length: draws }, (_, seed) => new Draw(seed).message())

/**
 * Returns a copy of `value` for each of its numbers, with that number replaced by `put`, and the
 * path of the number.
 */
const withNumbers = (
  value: unknown,
  put: number
): ReadonlyArray<{ readonly path: string; readonly value: unknown }> => {
  if (typeof value === "number") return [{ path: "", value: put }]
  if (typeof value !== "object" || value === null || value instanceof Uint8Array || Array.isArray(value)) return []
  return Object.entries(value).flatMap(([key, field]) =>
    withNumbers(field, put).map((changed) => ({
      path: `.${key}${changed.path}`,
      value: { ...value, [key]: changed.value }
    }))
  )
}

/**
 * Decodes `everyShape` with `put` in place of each single number. Returns the path of the number
 * and the result.
 */
const verdicts = (put: number) =>
  everyMessage.flatMap((message) =>
    withNumbers(MessageCodec.toWire(message), put).map(({ path, value }) => ({
      where: `${message._tag}${path}`,
      decoded: MessageCodec.fromWire(decode(encode(value as MessageCodec.WireMessage)))
    }))
  )

describe("messages", () => {
  it("cover every kind of message and entry in these tests", () => {
    const kinds = (of: ReadonlyArray<PeerMessage>) =>
      [...new Set(of.map((message) => `${message._tag} ${"result" in message ? message.result._tag : ""}`))].toSorted()
    assert.deepStrictEqual(kinds(messages), kinds(everyMessage))
    const carried = (of: ReadonlyArray<PeerMessage>) =>
      new Set(
        of.flatMap((message) => message._tag === "AppendEntries" ? message.entries : []).map((entry) =>
          entry.payload._tag
        )
      )
    for (const sample of [messages, everyMessage]) {
      assert.hasAllKeys(carried(sample), ["Noop", "Command", "Configuration", "OpenSession", "SessionCommand", "Level"])
    }
  })

  it("carry the silences of a heartbeat, unless a time is invalid", () => {
    const heartbeat = (ms: number): PeerMessage => ({
      _tag: "AppendEntries",
      term: 2,
      prev: { term: 2, index: 7 },
      entries: [],
      leaderCommit: 7,
      round: 3,
      silences: [{ id: "n3", ms }]
    })
    assert.deepStrictEqual(MessageCodec.fromWire(decode(travel(heartbeat(1234.5)))), { message: heartbeat(1234.5) })
    for (const ms of [-1, NaN, Infinity]) {
      assert.property(MessageCodec.fromWire(decode(travel(heartbeat(ms)))), "problem")
    }
  })

  it("are decoded unchanged", () => {
    for (const [seed, message] of messages.entries()) {
      assert.deepStrictEqual(MessageCodec.fromWire(decode(travel(message))), { message }, `seed ${seed}`)
    }
  })

  it("never take more bytes than sizeBytes says", () => {
    for (const [seed, message] of messages.entries()) {
      assert.isAtMost(travel(message).length, MessageCodec.sizeBytes(message), `seed ${seed}`)
    }
  })

  it("have a sizeBytes that is close to the bytes of their snapshot", () => {
    for (const message of messages) {
      if (message._tag !== "InstallSnapshot") continue
      assert.isAtLeast(MessageCodec.sizeBytes(message), message.bytes.length)
      const configurationBytes = ConfigurationCodec.encode(message.snapshot.configuration).length
      assert.isAtMost(MessageCodec.sizeBytes(message), message.bytes.length + 512 + 20 * configurationBytes)
    }
  })

  it("never take more bytes than sizeBytes says, even with a configuration of the maximum size", () => {
    const payload: Entries.Payload = { _tag: "Configuration", configuration: widest }
    const entry: Entries.Entry = { term: counterMax, index: counterMax, payload }
    const last = { term: counterMax, index: counterMax - 1 }
    const appendEntries: PeerMessage = {
      _tag: "AppendEntries",
      term: counterMax,
      prev: last,
      entries: [entry],
      leaderCommit: counterMax,
      round: counterMax
    }
    const piece: PeerMessage = {
      _tag: "InstallSnapshot",
      term: counterMax,
      snapshot: { last, configuration: widest, sizeBytes: Number.MAX_SAFE_INTEGER },
      offset: Number.MAX_SAFE_INTEGER,
      bytes: new Uint8Array(0)
    }
    for (const message of [appendEntries, piece]) {
      assert.isAtMost(travel(message).length, MessageCodec.sizeBytes(message), message._tag)
      assert.deepStrictEqual(MessageCodec.fromWire(decode(travel(message))), { message })
    }
  })

  for (const impossible of [-1, 0.5, Number.NaN, Number.POSITIVE_INFINITY, 2 ** 53, 2 ** 60]) {
    it(`are refused with ${impossible} in any of their numbers`, () => {
      const all = verdicts(impossible)
      assert.isAbove(all.length, 50)
      assert.deepStrictEqual(all.filter(({ decoded }) => !("problem" in decoded)).map(({ where }) => where), [])
    })
  }

  it("are refused if a term or index exceeds six bytes, but offsets and read index request numbers may be larger", () => {
    const passed = verdicts(counterMax + 1).filter(({ decoded }) => "message" in decoded).map(({ where }) => where)
    assert.deepStrictEqual([...new Set(passed)].toSorted(), [
      "InstallSnapshot.offset",
      "InstallSnapshotResponse.result.offset",
      "RequestReadIndex.ask",
      "RequestReadIndexResponse.ask"
    ])
  })

  it("do not share the bytes of a snapshot with their frame", () => {
    const message = everyMessage.find((shape) => shape._tag === "InstallSnapshot")
    assert(message !== undefined)
    const frame = travel(message)
    const decoded = MessageCodec.fromWire(decode(frame))
    frame.fill(0)
    assert.deepStrictEqual(decoded, { message })
  })

  it("can share a frame, and a truncated or changed frame never throws", () => {
    const wires = everyMessage.map(MessageCodec.toWire)
    const frame = MessageFrame.encode(wires)
    assert.deepStrictEqual(MessageFrame.decode(frame), wires)
    const ends = new Set(wires.map((_, i) => MessageFrame.encode(wires.slice(0, i + 1)).length)).add(0)
    for (let end = 0; end <= frame.length; end++) {
      assert.strictEqual("problem" in MessageFrame.decode(frame.subarray(0, end)), !ends.has(end), `cut at ${end}`)
    }
    for (let at = 0; at < frame.length; at++) {
      const changed = frame.slice()
      changed[at] = (changed[at] ?? 0) ^ 0xff
      const decoded = MessageFrame.decode(changed)
      if (!("problem" in decoded)) decoded.forEach(MessageCodec.fromWire)
    }
  })
})
