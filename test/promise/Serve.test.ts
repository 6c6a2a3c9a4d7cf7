/** Tests servers of programs without Effect, on free loopback ports. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { existsSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { join } from "node:path"
import { connect, type LogLine, serve, type ServeOptions } from "../../src/promise.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"

/** Runs `use` with the options of a single server. */
const withOptions = (use: (options: ServeOptions & { readonly url: string }) => Promise<void>) =>
  Effect.gen(function*() {
    const url = `http://127.0.0.1:${yield* freePorts(1)}`
    const path = yield* directory
    yield* Effect.promise(() => use({ id: "n1", peers: { n1: url }, directory: join(path, "n1"), log: () => {}, url }))
  })

const failure = (promise: Promise<unknown>): Promise<unknown> =>
  promise.then(() => assert.fail("it has succeeded"), (error: unknown) => error)

describe("serve of titan-raft/promise", () => {
  it.live("resolves when the server listens, with a client, and closes it", () =>
    withOptions(async ({ url, ...options }) => {
      const lines: Array<LogLine> = []
      const titan = await serve({ ...options, log: (line) => lines.push(line) })
      assert.strictEqual((await fetch(`${url}/livez`)).status, 200)
      assert.deepStrictEqual([titan.id, titan.url], ["n1", url])
      await titan.put("greeting", "hello")
      await using other = connect({ endpoints: [url] })
      assert.strictEqual(new TextDecoder().decode((await other.get("greeting"))?.value), "hello")
      assert.strictEqual(await titan.lock("a", ({ token }) => typeof token), "number")
      await titan.close()
      await titan.stopped
      assert.deepInclude(lines.find(({ message }) => message === "listening"), { level: "info" })
      assert.instanceOf(await failure(fetch(url)), TypeError, "the port is closed")
      assert.deepInclude(await failure(titan.get("greeting")), { _tag: "Closed", outcome: "not-applied" })
    }))

  it.live("rejects with the errors of the options and of the port", () =>
    withOptions(async ({ url, ...options }) => {
      const refused = async (given: unknown) => String(await failure(serve(given as ServeOptions)))
      assert.match(await refused(undefined), /the options must be an object, but are undefined/)
      assert.match(await refused({ ...options, peer: {} }), /peer/)
      assert.match(await refused({ ...options, tls: null }), /tls must be an object with certificate, key and ca/)
      assert.match(await refused({ ...options, machines: null }), /machines must be an object with/)
      assert.match(await refused({ ...options, log: "info" }), /log: must be a function/)
      assert.match(await refused({ ...options, logLevel: "loud" }), /logLevel: expected one of info, debug/)
      assert.match(await refused({ ...options, logFormat: "json" }), /logFormat: not possible with log/)
      assert.match(await refused({ ...options, otlpEndpoint: "collector" }), /otlpEndpoint: /)
      assert.match(await refused({ ...options, config: "titan.toml" }), /config: only the command titan serve/)
      assert.match(await refused({ id: "n1", peers: { n1: url } }), /directory: missing/)
      await using _ = await serve(options)
      assert.match(await refused({ ...options, directory: `${options.directory}-2` }), /the port is in use/)
    }))

  it.live("takes the flags of titan serve in camel case", () =>
    withOptions(async ({ directory: dataDir, url }) => {
      const lines: Array<LogLine> = []
      const traces: Array<string | undefined> = []
      await using collector = createServer((request, response) => {
        traces.push(request.url)
        request.resume().on("end", () => response.end())
      })
      await once(collector.listen(0, "127.0.0.1"), "listening")
      await using titan = await serve({
        id: "n1",
        peer: `n1=${url}`,
        dataDir,
        electionTimeoutMs: "400-900",
        heartbeatMs: 100,
        otlpEndpoint: `http://127.0.0.1:${(collector.address() as AddressInfo).port}`,
        logLevel: "warn",
        log: (line) => lines.push(line)
      })
      await titan.put("a", "x")
      const status: unknown = await (await fetch(`${url}/v1/status`)).json()
      assert.deepInclude(status, { electionTimeoutMsMin: 400, electionTimeoutMsMax: 900 })
      assert.isTrue(existsSync(dataDir))
      await titan.close()
      assert.deepStrictEqual(lines.filter(({ level }) => level === "info"), [])
      assert.include(traces, "/v1/traces")
    }))

  it.live("runs state machines beside the store", () =>
    withOptions(async ({ url, ...options }) => {
      const orders = {
        initial: { items: [] },
        apply: (state: { items: Array<string> }, { item }: { item: string }) => state.items.push(item),
        query: (state: { items: Array<string> }, from?: number) => state.items.slice(from)
      }
      await using titan = await serve({ ...options, machines: { orders } })
      const mine = titan.machine<typeof orders>("orders")
      assert.deepStrictEqual([await mine.propose({ item: "tea" }), await mine.propose({ item: "milk" })], [1, 2])
      await using other = connect({ endpoints: [url] })
      const theirs = other.machine("orders")
      assert.deepStrictEqual(await theirs.read(), ["tea", "milk"])
      assert.deepStrictEqual(await theirs.read(1, { signal: AbortSignal.timeout(60_000) }), ["milk"])
      assert.deepInclude(await failure(theirs.propose({ item: new Date(0) })), {
        _tag: "Malformed",
        message: "not applied: command.item is an object of the class Date, which JSON can't keep: use text, numbers, "
          + "arrays and plain objects"
      })
      assert.match(String(await failure(other.machine("ordrs").propose({}))), /the state machine ordrs takes commands/)
      assert.match(String(await failure(theirs.read(1, { consistncy: "stale" } as never))), /consistncy/)
      assert.match(String(await failure(theirs.read(7, null as never))), /the options must be an object, but are null/)
      assert.throws(() => other.machine(""), "a name has 1 to 64 characters")
    }))

  it.live(
    "stops after a start with an empty disk, if its archive has the history of its cluster",
    () =>
      withOptions(async ({ url, ...options }) => {
        const archive = `${options.directory}-archive`
        await using first = await serve({ ...options, archive })
        assert.strictEqual(first.url, url)
        await first.put("a", "1")
        await first.close()
        await using second = await serve({ ...options, archive, directory: `${options.directory}-empty` })
        assert.include(String(await failure(second.stopped)), `the archive has the history ${archive}/`)
      }),
    { tags: "slow" }
  )

  it.live("says that the server has stopped by itself, without an unhandled rejection", () =>
    withOptions(async ({ url, ...options }) => {
      await using first = await serve(options)
      await first.put("a", "x")
      const lines: Array<LogLine> = []
      const port = await Effect.runPromise(freePorts(1))
      // The first server belongs to a cluster of its own.
      const peers = { n1: url, n2: `http://127.0.0.1:${port}` }
      const log = (line: LogLine) => lines.push(line)
      await using second = await serve({ id: "n2", peers, directory: `${options.directory}-2`, log })
      const error = await failure(second.stopped)
      assert.deepInclude(error, { _tag: "ServerError", reason: "OtherCluster" })
      assert.deepInclude(lines.at(-1), { level: "error", message: "this program's server has stopped" })
    }))

  it.live("goes on if the program's log fails", () =>
    withOptions(async ({ url, ...options }) => {
      const warned = once(process, "warning")
      const log = () => {
        throw new Error("the log is full")
      }
      await using titan = await serve({ ...options, log })
      assert.strictEqual((await fetch(`${url}/livez`)).status, 200)
      await titan.put("a", "x")
      assert.match(String((await warned)[0]), /the function log of serve has failed: Error: the log is full/)
    }))

  it.live("goes on if the program's log rejects", () =>
    withOptions(async ({ url, ...options }) => {
      const warned = once(process, "warning")
      await using _ = await serve({ ...options, log: () => Promise.reject(new Error("no answer")) })
      assert.strictEqual((await fetch(`${url}/livez`)).status, 200)
      assert.match(String((await warned)[0]), /the function log of serve has failed: Error: no answer/)
    }))

  it.live("ends the start with the reason of its signal", () =>
    withOptions(async ({ url, ...options }) => {
      assert.strictEqual(await failure(serve({ ...options, signal: AbortSignal.abort("enough") })), "enough")
      const abort = new AbortController()
      const starting = failure(serve({ ...options, signal: abort.signal }))
      abort.abort("later")
      assert.strictEqual(await starting, "later")
      assert.instanceOf(await failure(fetch(url)), TypeError, "nothing listens")
      await (await serve(options)).close()
    }))
})
