import { assert, it } from "@effect/vitest"
import * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { createServer } from "node:http"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const failureOf = (variables: Record<string, string>, options?: RaftClientHttp.ConfigOptions) =>
  RaftClient.use((client) => client.read(Uint8Array.of(1))).pipe(
    Effect.provide(RaftClientHttp.layerConfig(options)),
    Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromUnknown(variables)),
    Effect.flip,
    Effect.map(({ message }) => message)
  )

/** A server that answers no request. */
const silent = Effect.gen(function*() {
  const port = yield* freePorts(1)
  const server = createServer(({ socket }) => socket.destroy()).listen(port, "127.0.0.1")
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* Effect.promise(() => once(server, "listening"))
  return { server, url: `http://127.0.0.1:${port}` }
})

it.live("layerConfig sends the token of the variables to their endpoints", () =>
  Effect.gen(function*() {
    const { server, url } = yield* silent
    const request = once(server, "request")
    yield* Effect.forkChild(failureOf({ TITAN_ENDPOINTS: ` ${url}, `, TITAN_TOKEN: "secret" }))
    const [{ headers }] = yield* Effect.promise(() => request)
    assert.strictEqual(headers.authorization, "Bearer secret")
  }))

it.live("layerConfig prefers options to variables, and names a wrong variable", () =>
  Effect.gen(function*() {
    const variables = { TITAN_ENDPOINTS: (yield* silent).url, TITAN_TIMEOUT_MS: "11", OWN: "13 millis" }
    assert.include(yield* failureOf(variables, { deadlineMs: undefined }), "within 11 ms")
    assert.include(yield* failureOf(variables, { deadlineMs: "12 millis" }), "within 12 ms")
    assert.include(yield* failureOf(variables, { deadlineMs: Config.Duration("OWN") }), "within 13 ms")
    assert.include(yield* failureOf({}), "TITAN_ENDPOINTS")
    assert.include(yield* failureOf({ ...variables, TITAN_TIMEOUT_MS: "soon" }), "TITAN_TIMEOUT_MS")
    assert.include(yield* failureOf({ ...variables, TITAN_CA: "missing.crt" }), "missing.crt")
  }))
