/** Tests the connections of a page, with a document and a server that the test controls. */
import { afterEach, assert, beforeEach, it, vi } from "@effect/vitest"
import {
  check,
  json,
  RequestFailed,
  type ServerSentEvent,
  subscribe,
  token
} from "../../../src/ui/dashboard/state/Requests.ts"
import { outcomeUnknown } from "../../layers/httpRequests.ts"

class Page extends EventTarget {
  hidden = false

  show(isShown: boolean): void {
    this.hidden = !isShown
    this.dispatchEvent(new Event("visibilitychange"))
  }
}

interface Connection {
  readonly lastEventId: string | undefined
  readonly signal: AbortSignal
  readonly send: (text: string) => void
  readonly end: () => void
}

let page = new Page()
let connections: Array<Connection> = []

const fetchFake = (_: string, { headers, signal }: { headers: Record<string, string>; signal: AbortSignal }) => {
  const body = new ReadableStream<Uint8Array>({
    start: (controller) => {
      signal.addEventListener("abort", () => controller.error(signal.reason))
      connections.push({
        lastEventId: headers["last-event-id"],
        signal,
        send: (text) => controller.enqueue(new TextEncoder().encode(text)),
        end: () => controller.close()
      })
    }
  })
  return Promise.resolve(new Response(body))
}

/** A pause of the process can use up the default limit of one second. */
const until = <A>(probe: () => A): Promise<A> => vi.waitFor(probe, { timeout: 30_000, interval: 5 })

const connection = (number: number): Promise<Connection> =>
  until(() => connections[number - 1] ?? assert.fail(`there are ${connections.length} connections`))

/** Subscribes, and returns what happens. */
const start = (path: string) => {
  const stop = new AbortController()
  const events: Array<ServerSentEvent> = []
  const end = subscribe(path, (event) => events.push(event), stop.signal).then(() => "ended", (error: unknown) => error)
  return { stop, events, end, got: (count: number) => until(() => assert.lengthOf(events, count)) }
}

beforeEach(() => {
  page = new Page()
  connections = []
  vi.stubGlobal("document", page)
  vi.stubGlobal("fetch", fetchFake)
})

afterEach(() => {
  vi.useRealTimers()
  vi.unstubAllGlobals()
})

it("has no connection while nobody sees the page, and then continues after the last event", async () => {
  page.hidden = true
  const { end, events, got, stop } = start("v1/watch")
  await Promise.resolve()
  assert.lengthOf(connections, 0)
  page.show(true)
  const first = await connection(1)
  first.send("id: 7\ndata: a\n\n")
  await got(1)
  page.show(false)
  assert.isTrue(first.signal.aborted)
  page.show(true)
  const second = await connection(2)
  assert.strictEqual(second.lastEventId, "7")
  second.send("id: 8\ndata: b\n\n")
  await got(2)
  assert.deepStrictEqual(events.map(({ data }) => data), ["a", "b"])
  stop.abort()
  assert.instanceOf(await end, DOMException)
})

it("lets the caller begin again if the page was hidden within a change", async () => {
  const { end, got } = start("v1/watch")
  const { send } = await connection(1)
  send("id: 7\ndata: a\n\ndata: half\n\n")
  await got(2)
  page.show(false)
  assert.strictEqual(await end, "ended")
})

it("lets other pages have their turn, but not within a change", async () => {
  vi.useFakeTimers()
  const { stop } = start("v1/watch")
  await vi.advanceTimersByTimeAsync(0)
  const [first] = connections
  first?.send("id: 7\ndata: a\n\n")
  await vi.advanceTimersByTimeAsync(11_000)
  assert.isFalse(first?.signal.aborted)
  first?.send("data: half\n\n")
  await vi.advanceTimersByTimeAsync(0)
  assert.isFalse(first?.signal.aborted)
  first?.send("id: 8\ndata: whole\n\n")
  await vi.advanceTimersByTimeAsync(0)
  assert.isTrue(first?.signal.aborted)
  assert.lengthOf(connections, 1)
  await vi.advanceTimersByTimeAsync(300)
  assert.deepStrictEqual(connections.map(({ lastEventId }) => lastEventId), [undefined, "8"])
  stop.abort()
})

it("gives up a connection that is silent, as after the sleep of a computer", async () => {
  vi.useFakeTimers()
  const { end } = start("cluster")
  await vi.advanceTimersByTimeAsync(9000)
  const [first] = connections
  first?.send(":\n\n")
  await vi.advanceTimersByTimeAsync(9000)
  assert.isFalse(first?.signal.aborted)
  await vi.advanceTimersByTimeAsync(1000)
  const error = await end
  assert(error instanceof RequestFailed)
  assert.include(error.message, "does not answer")
})

it("keeps a token where the browser forbids storage, and sends it even if it can't be right", () => {
  vi.stubGlobal("sessionStorage", undefined)
  token.set(" secret… ")
  assert.strictEqual(token.get(), "secret?")
  token.set("")
  assert.strictEqual(token.get(), "")
})

it("doesn't know the outcome of a change if the connection is lost within the answer", async () => {
  vi.stubGlobal("sessionStorage", undefined)
  vi.stubGlobal("fetch", () => Promise.resolve(new Response("{\"revision\":")))
  const error = await json("v1/txn", "POST", {}).catch((thrown: unknown) => thrown)
  assert(error instanceof RequestFailed)
  assert.strictEqual(error.outcome, "unknown")
})

it("leaves the advice on repeating out of a reason, because each dialog gives its own", () => {
  assert.strictEqual(new RequestFailed(504, outcomeUnknown).reason, "the request was not confirmed in time")
})

it.each(["NoLeader", "NotLeader", "Overloaded", "ReadUnconfirmed", "Stopped", "Behind", "OutcomeUnknown"])(
  "explains %s in words if the server sends no message",
  (_tag) => assert.notInclude(new RequestFailed(503, { _tag }).reason, _tag)
)

it("reports an unknown outcome if a proxy has lost the server", async () => {
  const error = await check(new Response("<h1>Bad Gateway</h1>", { status: 502 })).catch((error: unknown) => error)
  assert.instanceOf(error, RequestFailed)
  assert.strictEqual(error.outcome, "unknown")
  assert.include(error.reason, "HTTP status 502")
})

it("reports an unknown outcome if a gateway times out with a message of its own", async () => {
  const response = Response.json({ message: "Endpoint request timed out" }, { status: 504 })
  const error = await check(response).catch((error: unknown) => error)
  assert.instanceOf(error, RequestFailed)
  assert.deepStrictEqual([error.outcome, error.reason], ["unknown", "Endpoint request timed out"])
})
