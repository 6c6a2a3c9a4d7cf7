/** Tests servers that share the port of a program's own HTTP server. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { EventEmitter, once } from "node:events"
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http"
import { connect as connectSocket } from "node:net"
import { join } from "node:path"
import { text } from "node:stream/consumers"
import { connect, serve, type ServeOptions, type TitanServer } from "../../../src/promise.ts"
import { directory } from "../../cli/titan.ts"
import { authority, httpsServer, pairOf, tlsOf } from "../../layers/certificates.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { asOperator, withTokens } from "../singleServer.ts"

/** Runs `use` with the options of servers of one cluster. */
const withOptions = (
  { count = 1, scheme = "http" },
  use: (...all: ReadonlyArray<ServeOptions & { readonly port: number }>) => Promise<void>
) =>
  Effect.gen(function*() {
    const first = yield* freePorts(count)
    const path = yield* directory
    const all = Array.from({ length: count }, (_, i) => ({ id: `n${i + 1}`, port: first + i }))
    const peers = Object.fromEntries(all.map(({ id, port }) => [id, `${scheme}://127.0.0.1:${port}`]))
    const listen = false as const
    const secured = yield* withTokens
    const optionsOf = ({ id, port }: typeof all[number]) => (
      { id, port, peers, directory: join(path, id), listen, ...secured, log: () => {} }
    )
    yield* Effect.promise(() => use(...all.map(optionsOf)))
  })

/** Starts Titan without a port, and an HTTP server that `make` returns. */
const start = async (
  { port, ...options }: ServeOptions & { readonly port: number },
  make: (titan: TitanServer) => Server
) => {
  const titan = await serve(options)
  const server = make(titan)
  await once(server.listen(port, "127.0.0.1"), "listening")
  const close = async () => {
    await titan.close()
    await new Promise((resolve) => server.close(resolve))
  }
  return { titan, server, close, [Symbol.asyncDispose]: close }
}

/** Answers with the method and the body of a request. */
const echo = async (request: IncomingMessage, response: ServerResponse): Promise<void> =>
  void response.end(`${request.method} ${await text(request)}`)

const withHandler = (titan: TitanServer) =>
  createServer((request, response) => titan.handler(request, response, () => void echo(request, response)))

/** Sends a request as it is, and returns all that comes back. */
const sendText = (port: number, sent: string): Promise<string> => text(connectSocket(port, "127.0.0.1").end(sent))

const get = (port: number, path: string, headers: Record<string, string> = {}): Promise<Response> =>
  fetch(`http://127.0.0.1:${port}${path}`, { headers: { ...asOperator, ...headers } })

const upgradeAt = (path: string): string =>
  `GET ${path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n`

const readsAndWrites = async (
  { port, token }: Pick<ServeOptions, "token"> & { readonly port: number }
): Promise<void> => {
  await using client = connect({ endpoints: [`http://127.0.0.1:${port}`], token })
  await client.put("a", "1")
  const found = await get(port, "/v1/kv/a")
  assert.deepStrictEqual([found.status, await found.text()], [200, "1"])
}

describe("a server without a port of its own", () => {
  it.live("answers its requests and connections through the handler, and passes on all others", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      const { port } = options
      await using program = await start(options, withHandler)
      await readsAndWrites(options)
      const own = await fetch(`http://127.0.0.1:${port}/orders`, { method: "POST", body: "1" })
      assert.strictEqual(await own.text(), "POST 1")
      // Some clients offer HTTP/2 with an ordinary request.
      const offering =
        "POST / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, close\r\nUpgrade: h2c\r\nContent-Length: 2\r\n\r\nhi"
      assert.match(await sendText(port, offering), /POST hi$/)
      const page = await get(port, "/v1/kv/a", { origin: "http://shop.example" })
      assert.strictEqual(page.status, 403)

      await program.titan.close()
      assert.strictEqual((await fetch(`http://127.0.0.1:${port}/v1/kv/a`)).status, 503)
      assert.strictEqual(program.server.listenerCount("upgrade"), 0)
    }))

  for (const way of ["handler", "attach"]) {
    it.live(`treats an offer to upgrade as an ordinary request if its body arrives later: ${way}`, () =>
      withOptions({}, async (options) => {
        assert(options !== undefined)
        await using program = await start(options, withHandler)
        if (way === "attach") program.titan.attach(program.server)
        await readsAndWrites(options)
        const offer = async (line: string, protocol = "h2c"): Promise<string> => {
          const socket = connectSocket(options.port, "127.0.0.1")
          socket.write(
            `${line} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade, close\r\nUpgrade: ${protocol}\r\n` +
              `Authorization: ${asOperator.authorization}\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\n`
          )
          await once(socket, "readable")
          socket.write("hi")
          return text(socket)
        }
        assert.match(await offer("POST /orders"), /POST hi$/)
        assert.match(await offer("PUT /v1/kv/a"), /^HTTP\/1\.1 200 /m)
        assert.strictEqual(await (await get(options.port, "/v1/kv/a")).text(), "hi")
        assert.match(await offer("GET /rpc", "websocket"), /^HTTP\/1\.1 426 /m)
      }))
  }

  it.live("leaves the program's own upgrades to its shouldUpgradeCallback, and restores that", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      const shouldUpgradeCallback = ({ url }: IncomingMessage): boolean => url === "/chat"
      await using program = await start(options, (titan) => {
        const server = createServer({ shouldUpgradeCallback }, (request, response) => void echo(request, response))
        titan.attach(server.on("upgrade", (_, stream) => stream.end("chat")))
        return server
      })
      const ask = (path: string) => sendText(options.port, upgradeAt(path))
      assert.strictEqual(await ask("/chat"), "chat")
      assert.match(await ask("/orders"), /GET $/)
      await readsAndWrites(options)

      await program.titan.close()
      assert.propertyVal(program.server, "shouldUpgradeCallback", shouldUpgradeCallback)
      program.titan.attach(program.server)
      assert.match(await ask("/rpc"), /^HTTP\/1\.1 503 /)
    }))

  it.live("serves the dashboard only if the program passes on its requests", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      const statusOf = async (path: string) => (await get(options.port, path)).status
      await using program = await start(options, (titan) =>
        createServer((request, response) => {
          if (request.url?.startsWith("/ui/v1/") === true) titan.handler(request, response)
          else titan.handler(request, response, () => void response.writeHead(418).end())
        }))
      assert.strictEqual(await statusOf("/ui/v1/status"), 200)
      assert.strictEqual(await statusOf("/ui"), 418)
      await program.titan.close()
    }), 30_000)

  it.live("takes its connections before a WebSocket server of the program refuses them", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      await using _ = await start(options, (titan) => {
        // An Express application is a function that emits events, like a server.
        assert.throws(() => titan.attach(Object.assign(() => {}, new EventEmitter()) as never), /needs an HTTP server/)
        const server = createServer((request, response) => void echo(request, response))
        server.on("upgrade", (_, stream) => stream.end("HTTP/1.1 400 Bad Request\r\n\r\n"))
        titan.attach(server)
        return server
      })
      await readsAndWrites(options)
      const chat = "GET /chat HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
      assert.match(await sendText(options.port, chat), /^HTTP\/1\.1 400/)
    }))

  it.live("answers only probes if it has no tokens, and refuses attach", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      await using program = await start({ ...options, tokens: undefined }, withHandler)
      await program.titan.put("a", "1")
      for (const path of ["/v1/kv/a", "/v1/snapshot", "/metrics", "/livez/../v1/kv/a"]) {
        const refused = await get(options.port, path)
        assert.deepStrictEqual([refused.status, /needs tokens/.test(await refused.text())], [403, true], path)
      }
      assert.match(await sendText(options.port, upgradeAt("/rpc")), /^HTTP\/1\.1 403/)
      assert.strictEqual((await get(options.port, "/livez")).status, 200)
      assert.strictEqual(await (await get(options.port, "/")).text(), "GET ")
      assert.throws(() => program.titan.attach(program.server), /^attach: .* needs tokens/)
    }))

  it.live("refuses other machines without TLS, as a server with a port would", () =>
    withOptions({}, async (options) => {
      assert(options !== undefined)
      await using _ = await start(
        options,
        (titan) =>
          withHandler(titan).on(
            "connection",
            (socket) => Object.defineProperty(socket, "remoteAddress", { value: "::ffff:10.0.0.9" })
          )
      )
      const refused = await fetch(`http://127.0.0.1:${options.port}/v1/kv/a`)
      assert.deepStrictEqual([refused.status, /allowPlaintext/.test(await refused.text())], [403, true])
      const peer = "GET /raft HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
      assert.match(await sendText(options.port, peer), /^HTTP\/1\.1 403/)
      assert.strictEqual(await (await fetch(`http://127.0.0.1:${options.port}/`)).text(), "GET ")
    }))

  it.live(
    "checks the certificates of other servers on the program's port",
    () =>
      withOptions({ count: 2, scheme: "https" }, async (...all) => {
        const [first, second] = await Promise.all(all.map(({ id, ...options }) => {
          const tls = { ...pairOf(id), ca: authority().certificate }
          return start({ ...options, id, tls }, (titan) => {
            const server = httpsServer(tlsOf(id))
            titan.attach(server)
            return server
          })
        }))
        assert(first !== undefined && second !== undefined)
        await first.titan.put("a", "1")
        assert.isDefined(await second.titan.get("a"))
        await Promise.all([first.close(), second.close()])
      }),
    { tags: "slow" }
  )
})
