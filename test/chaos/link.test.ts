/**
 * Tests of the proxies of the chaos harness.
 */
import { afterEach, assert, describe, it } from "@effect/vitest"
import { once } from "node:events"
import { connect, createServer, type Server, type Socket } from "node:net"
import { until } from "./Cluster.ts"
import { calm, Link } from "./Link.ts"
import { Network } from "./Network.ts"

const waitMsMax = 10_000

/** One end of a connection, with the text that it has received. */
class End {
  text = ""
  isEnded = false
  error: string | undefined
  readonly socket: Socket

  constructor(socket: Socket) {
    this.socket = socket
    socket.setEncoding("utf8")
    socket.on("data", (text: string) => void (this.text += text))
    socket.on("end", () => void (this.isEnded = true))
    socket.on("error", (error: NodeJS.ErrnoException) => void (this.error = error.code))
  }

  async has(text: string): Promise<void> {
    assert.isTrue(await until(() => this.text === text, waitMsMax), `expected "${text}" but received "${this.text}"`)
  }

  async isReset(): Promise<void> {
    assert.isTrue(await until(() => this.socket.destroyed, waitMsMax), "the connection is open")
    assert.strictEqual(this.error, "ECONNRESET")
  }
}

const closing: Array<() => void | Promise<void>> = []
afterEach(async () => {
  for (const close of closing.splice(0).toReversed()) await close()
})

/** Starts a server; returns its port and the connections that it accepts. */
const listening = async () => {
  const accepted: Array<End> = []
  const server: Server = createServer({ allowHalfOpen: true }, (socket) => void accepted.push(new End(socket)))
  server.listen(0, "127.0.0.1")
  await once(server, "listening")
  closing.push(() => {
    for (const { socket } of accepted) socket.destroy()
    server.close()
  })
  const address = server.address()
  if (address === null || typeof address === "string") throw new Error("no port")
  return { accepted, port: address.port }
}

const calling = async (port: number): Promise<End> => {
  const end = new End(connect({ port, host: "127.0.0.1", allowHalfOpen: true }))
  closing.push(() => void end.socket.destroy())
  await until(() => !end.socket.connecting, waitMsMax)
  return end
}

/** Opens a connection through a link. */
const connected = async () => {
  const server = await listening()
  const link = new Link(server.port)
  const port = await link.open()
  closing.push(() => link.close())
  const caller = await calling(port)
  caller.socket.write("a")
  assert.isTrue(await until(() => server.accepted.length === 1, waitMsMax))
  const called = server.accepted[0]
  if (called === undefined) throw new Error("no connection was accepted")
  await called.has("a")
  return { link, port, server, caller, called }
}

describe("a link between two servers", () => {
  it("carries bytes and the end of a stream both ways", async () => {
    const { called, caller } = await connected()
    called.socket.write("x")
    await caller.has("x")
    caller.socket.end("b")
    await called.has("ab")
    assert.isTrue(await until(() => called.isEnded, waitMsMax))
    called.socket.end("y")
    await caller.has("xy")
  })

  it("holds the bytes of one direction until the condition ends, and carries the other", async () => {
    const { called, caller, link } = await connected()
    link.weather = { ...calm, forward: "hold" }
    caller.socket.write("b")
    called.socket.write("x")
    await caller.has("x")
    called.socket.write("y")
    await caller.has("xy")
    assert.strictEqual(called.text, "a")
    caller.socket.write("c")
    link.weather = calm
    await called.has("abc")
  })

  it("drops the bytes of one direction silently, and resets the connection afterwards", async () => {
    const { called, caller, link } = await connected()
    link.weather = { ...calm, backward: "swallow" }
    called.socket.write("x")
    caller.socket.write("b")
    await called.has("ab")
    assert.strictEqual(caller.text, "")
    assert.isFalse(caller.socket.destroyed || called.socket.destroyed)
    link.weather = calm
    await caller.isReset()
    await called.isReset()
    assert.strictEqual(caller.text, "")
  })

  it("keeps a connection that lost no bytes while the link swallowed them", async () => {
    const { called, caller, link } = await connected()
    link.weather = { ...calm, forward: "swallow" }
    link.weather = calm
    caller.socket.write("b")
    await called.has("ab")
  })

  it("delays every piece, and keeps their order", async () => {
    const { called, caller, link } = await connected()
    link.weather = { ...calm, forwardDelay: { ms: 60, jitterMs: 40 } }
    const startMs = performance.now()
    for (const piece of ["b", "c", "d", "e"]) {
      caller.socket.write(piece)
      await new Promise((resolve) => setTimeout(resolve, 5))
    }
    await called.has("abcde")
    assert.isAtLeast(performance.now() - startMs, 60)
  })

  it("resets both ends of its connections, and accepts new ones", async () => {
    const { called, caller, link, port } = await connected()
    link.reset()
    await caller.isReset()
    await called.isReset()
    const again = await calling(port)
    again.socket.write("z")
    assert.isTrue(await until(() => link.size === 1, waitMsMax))
    assert.isFalse(again.socket.destroyed)
  })

  it("hides the death of one end until the condition ends", async () => {
    const { called, caller, link } = await connected()
    link.weather = { ...calm, keepsOpen: true }
    called.socket.resetAndDestroy()
    caller.socket.write("b")
    assert.isFalse(await until(() => caller.socket.destroyed || caller.isEnded, 300))
    link.weather = calm
    await caller.isReset()
  })

  it("refuses new connections, and keeps the open ones", async () => {
    const { called, caller, link, port } = await connected()
    link.weather = { ...calm, refuses: true }
    const refused = await calling(port)
    await refused.isReset()
    caller.socket.write("b")
    await called.has("ab")
  })

  it("resets a connection to a stopped server once the caller sends bytes", async () => {
    const { port } = await listening()
    const [close] = closing.splice(-1)
    await close?.()
    const link = new Link(port)
    closing.push(() => link.close())
    const caller = await calling(await link.open())
    caller.socket.write("a")
    await caller.isReset()
  })
})

describe("the network", () => {
  it("stops a server's bytes in a one-way cut, both on its own connection and in its answers", async () => {
    const one = await listening()
    const two = await listening()
    const network = await Network.open([{ id: "n1", port: one.port }, { id: "n2", port: two.port }])
    closing.push(() => network.close())
    const portOf = (from: string, to: string) => Number(new URL(network.urlOf(from, to)).port)
    const ofOne = await calling(portOf("n1", "n2"))
    const ofTwo = await calling(portOf("n2", "n1"))
    ofOne.socket.write("a")
    ofTwo.socket.write("b")
    assert.isTrue(await until(() => one.accepted.length === 1 && two.accepted.length === 1, waitMsMax))
    const lift = network.impose((from, to) => from === "n1" && to === "n2" ? { passage: "hold" } : undefined)
    ofOne.socket.write("A")
    one.accepted[0]?.socket.write("answer of n1")
    two.accepted[0]?.socket.write("answer of n2")
    ofTwo.socket.write("B")
    await one.accepted[0]?.has("bB")
    await ofOne.has("answer of n2")
    assert.strictEqual(two.accepted[0]?.text, "a")
    assert.strictEqual(ofTwo.text, "")
    lift()
    await two.accepted[0]?.has("aA")
    await ofTwo.has("answer of n1")
  })

  it("keeps a condition when another one ends", async () => {
    const one = await listening()
    const two = await listening()
    const network = await Network.open([{ id: "n1", port: one.port }, { id: "n2", port: two.port }])
    closing.push(() => network.close())
    const caller = await calling(Number(new URL(network.urlOf("n1", "n2")).port))
    const cut = network.impose(() => ({ passage: "hold" }))
    const slow = network.impose(() => ({ delayMs: 1 }))
    caller.socket.write("a")
    slow()
    assert.isFalse(await until(() => two.accepted.length > 0, 200))
    cut()
    assert.isTrue(await until(() => two.accepted[0]?.text === "a", waitMsMax))
  })
})
