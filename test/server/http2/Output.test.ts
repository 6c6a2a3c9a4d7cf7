import { afterEach, assert, beforeEach, describe, it, vi } from "@effect/vitest"
import { Buffer } from "node:buffer"
import { Socket } from "node:net"
import { Output } from "../../../src/server/http2/Output.ts"

const make = () => {
  const socket = new Socket()
  const writes: Array<string> = []
  vi.spyOn(socket, "write").mockImplementation((bytes) => writes.push(String(bytes)) > 0)
  return { output: new Output(socket, () => {}), writes }
}

describe("a deferred frame", () => {
  beforeEach(() => void vi.useFakeTimers())
  afterEach(() => void vi.useRealTimers())

  it("leaves once, at the end of the next write", () => {
    const { output, writes } = make()
    output.defer(Buffer.from("a"))
    output.push(Buffer.from("b"))
    output.flush()
    assert.strictEqual(vi.getTimerCount(), 0)
    output.flush()
    assert.deepStrictEqual(writes, ["ba"])
  })

  it("leaves alone after 100 ms without a write", () => {
    const { output, writes } = make()
    output.defer(Buffer.from("a"))
    vi.advanceTimersByTime(99)
    assert.isEmpty(writes)
    vi.advanceTimersByTime(1)
    assert.deepStrictEqual(writes, ["a"])
  })

  it("does not wait if another one does", async () => {
    const { output, writes } = make()
    output.defer(Buffer.from("a"))
    output.defer(Buffer.from("a"))
    await Promise.resolve()
    assert.deepStrictEqual(writes, ["aa"])
  })
})

describe("a frame that waits for a slow client", () => {
  it("holds no slab of Node's pool", () => {
    const held: Array<number> = []
    const socket = new Socket()
    vi.spyOn(socket, "writableLength", "get").mockReturnValue(1)
    vi.spyOn(socket, "write").mockImplementation((bytes) => held.push((bytes as Uint8Array).buffer.byteLength) > 0)
    const output = new Output(socket, () => {})
    output.push(Buffer.from("a".repeat(100)))
    output.flush()
    assert.deepStrictEqual(held, [100])
  })
})
