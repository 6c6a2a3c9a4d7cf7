/**
 * Checks the private parts of Node from which `real-work` learns what a test waits for. That code
 * tolerates their absence, so a change in Node would otherwise only make users' tests flaky.
 */
import { assert, describe, it, onTestFinished } from "@effect/vitest"
import { once } from "node:events"
import { createServer, get } from "node:http"
import type { AddressInfo } from "node:net"
import { Readable, Writable } from "node:stream"
import { callerOf } from "../../../../src/testing/cluster/real-work/RealOperations.ts"

describe("Node's internal APIs", () => {
  it("tell a timer's duration, and whether it repeats or is over", () => {
    const timer = setInterval(() => {}, 1234)
    const fields = () => ["_idleTimeout", "_repeat", "_destroyed"].map((name): unknown => Reflect.get(timer, name))
    const before = fields()
    clearInterval(timer)
    assert.deepStrictEqual(before, [1234, 1234, false])
    assert.isTrue(fields()[2])
  })

  it("list the open sockets, with their async ids and HTTP responses", async () => {
    const server = createServer((_, response) => response.flushHeaders()).listen(0, "127.0.0.1")
    onTestFinished(() => server.close().closeAllConnections())
    await once(server, "listening")
    const request = get({ host: "127.0.0.1", port: (server.address() as AddressInfo).port, agent: false })
    const [response] = await once(request, "response")
    const { socket } = response
    assert.includeMembers(Reflect.get(process, "_getActiveHandles")(), [server, socket])
    assert.isNumber(Reflect.get(server, "_handle").getAsyncId())
    assert.isNumber(socket["_handle"].getAsyncId())
    assert.isTrue(socket["_handle"].reading)
    assert.strictEqual(socket["_httpMessage"].res, response)
    request.destroy()
  })

  it("show whether a stream is the caller of a function", async () => {
    const found: Array<boolean> = []
    const note = (): void => void found.push(callerOf(note).isStream)
    note()
    new Readable({ read: note }).read()
    new Writable({ write: note }).write("a")
    await Readable.from({ [Symbol.iterator]: () => ({ next: () => ({ done: true, value: note() }) }) }).toArray()
    assert.deepStrictEqual(found, [false, true, true, true])
  })
})
