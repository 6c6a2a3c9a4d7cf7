/** Tests servers in programs with TLS and tokens. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { mkdirSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../src/server/Server.ts"
import { directory } from "../cli/titan.ts"
import { authority, pairOf } from "../layers/certificates.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import { withTokens } from "./singleServer.ts"

it.live(
  "the programs of a cluster with TLS and tokens can all write, with the token of the program",
  () =>
    Effect.gen(function*() {
      const first = yield* freePorts(3)
      const path = yield* directory
      const peers = Object.fromEntries(["n1", "n2", "n3"].map((id, i) => [id, `https://127.0.0.1:${first + i}`]))
      const { line, token } = Tokens.create("program", "write")
      const write = (name: string, text: string) => {
        writeFileSync(join(path, name), text, { mode: 0o600 })
        return join(path, name)
      }
      const tokens = write("tokens", `${line}\n`)
      const ca = write("ca", authority().certificate)
      const all = yield* Effect.forEach(Object.keys(peers), (id) => {
        const { certificate, key } = pairOf(id)
        mkdirSync(join(path, id))
        return Layer.build(Server.layer({
          id,
          peers,
          directory: join(path, id, "data"),
          tls: { certificate: write(`${id}/crt`, certificate), key: write(`${id}/key`, key), ca },
          tokens,
          token
        }))
      })
      const revisions = yield* Effect.forEach(all, (services) => Context.get(services, KeyValueClient).put("a", "x"))
      assert.strictEqual(new Set(revisions.map(({ revision }) => revision)).size, 3)
    }),
  { tags: "slow" }
)

it.live("the certificate, the key and the CAs can be text instead of files, and no message quotes them", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const path = yield* directory
    const { certificate, key } = pairOf("n1")
    const tls = { certificate, key, ca: authority().certificate }
    const server = (given: typeof tls) =>
      Layer.build(Server.layer({
        id: "n1",
        peers: { n1: `https://127.0.0.1:${port}` },
        directory: join(path, "n1"),
        tls: given
      }))
    const { message } = yield* Effect.flip(server({ ...tls, key: pairOf("n2").key }))
    assert.strictEqual(
      message,
      "tls.key: it must be the key of tls.certificate, in PEM and without a passphrase"
    )
    const { put } = Context.get(yield* server(tls), KeyValueClient)
    assert.isAbove((yield* put("a", "x")).revision, 0)
  }))

it.live("a program's own route can open a WebSocket", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const path = yield* directory
    const echo = HttpRouter.add("GET", "/echo", (request) =>
      Effect.gen(function*() {
        const socket = yield* Effect.orDie(request.upgrade)
        const writer = yield* socket.writer
        const reader = yield* Effect.orDie(socket.reader)
        yield* Effect.ignore(writer.write("hello"))
        yield* Effect.ignore(Effect.forever(reader.pull))
        return HttpServerResponse.empty()
      }))
    yield* Layer.build(Server.layer({
      id: "n1",
      peers: { n1: `http://127.0.0.1:${port}` },
      directory: join(path, "n1"),
      ...yield* withTokens,
      routes: echo
    }))
    const said = yield* Effect.callback<string>((resume) => {
      const socket = new WebSocket(`ws://127.0.0.1:${port}/echo`)
      socket.addEventListener("message", ({ data }) => resume(Effect.succeed(String(data))))
      socket.addEventListener("error", () => resume(Effect.succeed("an error")))
    })
    assert.strictEqual(said, "hello")
  }))
