import { assert, it } from "@effect/vitest"
import * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { once } from "node:events"
import { writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { join } from "node:path"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { temporaryDirectory } from "../../processes/withCluster.ts"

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

it.live.each([
  { name: "reads the file", text: "filed\n", sent: "Bearer filed" },
  { name: "prefers TITAN_TOKEN", text: "filed\n", others: { TITAN_TOKEN: "given" }, sent: "Bearer given" },
  { name: "warns of a missing file", warning: "its file cannot be read (ENOENT)" },
  { name: "warns of two tokens", text: "one\ntwo\n", warning: "its file must hold one token, and nothing else" }
])("with TITAN_TOKEN_FILE, layerConfig $name", ({ others, sent, text, warning }) =>
  Effect.gen(function*() {
    const { server, url } = yield* silent
    const path = join(yield* temporaryDirectory, "token")
    if (text !== undefined) writeFileSync(path, text)
    const lines: Array<string> = []
    const logger = Logger.layer([Logger.make(({ message }) => lines.push(String(message)))])
    const request = once(server, "request")
    const failure = failureOf({ TITAN_ENDPOINTS: url, TITAN_TOKEN_FILE: path, ...others })
    yield* Effect.forkChild(Effect.provide(failure, logger))
    const [{ headers }] = yield* Effect.promise(() => request)
    assert.strictEqual(headers.authorization, sent)
    assert.strictEqual(lines[0]?.split("TITAN_TOKEN_FILE is unusable: ")[1], warning)
  }))
