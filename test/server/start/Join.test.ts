import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as References from "effect/References"
import { existsSync, writeFileSync } from "node:fs"
import { createServer } from "node:http"
import { createServer as createTlsServer } from "node:https"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as Join from "../../../src/server/start/Join.ts"
import { ChangeRefused, NotLeader, OutcomeUnknown, Overloaded } from "../../../src/services/RaftNode.ts"
import * as Titan from "../../cli/titan.ts"
import { authority, pairOf } from "../../layers/certificates.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { start } from "../../layers/httpRequests.ts"

const request = (...servers: ReadonlyArray<string>): Join.Request => ({
  id: "n4",
  url: "http://127.0.0.1:7104",
  becomes: "voter",
  servers,
  credentials: {}
})

const ask = (asked: Join.Request) => Effect.provideService(Join.ask(asked), References.MinimumLogLevel, "Error")

describe("a joining server", () => {
  it.live("follows the redirect to the leader, is added, and gets the cluster id and the members", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      const follower = FakeNode.make("n2")
      follower.onChange = Effect.fail(new NotLeader({ leader: "n1" }))
      const { url } = yield* start({ node: follower, urlOf: () => leader.url })
      const { clusterId, members } = yield* ask(request(url))
      assert.strictEqual(clusterId, "c")
      assert.deepStrictEqual(members.map(({ id, role }) => [id, role]), [["n1", "voter"], ["n4", "joining"]])
      const learner = yield* ask({ ...request(url), id: "n5", url: "http://127.0.0.1:7105", becomes: "learner" })
      assert.strictEqual(learner.members.find(({ id }) => id === "n5")?.role, "learner")
    }))

  const passing = [
    new NotLeader({}),
    new Overloaded(),
    new OutcomeUnknown(),
    new ChangeRefused({ reason: "Pending", message: "why" }),
    new ChangeRefused({ reason: "NotReady", message: "why" }),
    new ChangeRefused({ reason: "QuorumLost", message: "why" })
  ]
  for (const error of passing) {
    it.live(`retries after ${JSON.stringify(error)}, and when no server listens`, () =>
      Effect.gen(function*() {
        const { node, url } = yield* start()
        node.onChange = Effect.fail(error)
        const nowhere = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
        const asking = yield* Effect.forkChild(ask(request(nowhere, url)), { startImmediately: true })
        yield* Effect.sleep(200)
        assert.isUndefined(asking.pollUnsafe())
        node.onChange = undefined
        assert.strictEqual((yield* Fiber.join(asking)).clusterId, "c")
      }))
  }

  it.live("goes on to the next server after a proxy's 502", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(1)
      const proxy = createServer((_, response) => response.writeHead(502).end("<h1>Bad Gateway</h1>"))
      yield* Effect.acquireRelease(
        Effect.callback<void>((resume) => void proxy.listen(port, "127.0.0.1", () => resume(Effect.void))),
        () => Effect.sync(() => void proxy.close())
      )
      const { url } = yield* start()
      assert.strictEqual((yield* ask(request(`http://127.0.0.1:${port}`, url))).clusterId, "c")
    }))

  it.live("warns with the reason of each server while it retries", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      node.onChange = Effect.fail(new ChangeRefused({ reason: "QuorumLost", message: "n3 is silent" }))
      const nowhere = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const warning = yield* Deferred.make<string>()
      const logger = Logger.map(Logger.formatJson, (line) => Deferred.doneUnsafe(warning, Effect.succeed(line)))
      yield* Effect.forkChild(Effect.provide(Join.ask(request(url, nowhere)), Logger.layer([logger])))
      assert.match(yield* Deferred.await(warning), /cannot join the cluster yet.*n3 is silent; .*ECONNREFUSED/)
    }))

  it.live("fails with the cluster's message if the refusal is permanent", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      node.onChange = Effect.fail(
        new ChangeRefused({ reason: "Invalid", message: "n4 is a member already, at http://x" })
      )
      const refused = yield* Effect.flip(ask(request(url)))
      assert.strictEqual(refused.reason, "Join")
      assert.strictEqual(
        refused.message,
        `the cluster refused n4: ${url} answered 409: n4 is a member already, at http://x`
      )
    }))
})

describe("a server that joins with TLS or a token", () => {
  const token = Tokens.create("operator", "admin")
  const entries = Tokens.parse(token.line)

  /** Starts a server that redirects every request to `location`. */
  const redirecting = (location: string) =>
    Effect.gen(function*() {
      const { certificate: cert, key } = pairOf("n2")
      const server = createTlsServer({ cert, key }, (asked, response) => {
        asked.resume()
        response.writeHead(307, { location: `${location}/v1/members` }).end("{}")
      })
      yield* Effect.acquireRelease(
        Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
        () => Effect.sync(() => void server.close())
      )
      const address = server.address()
      return `https://127.0.0.1:${typeof address === "object" ? address?.port : 0}`
    })

  it.live("sends its token to the leader after a redirect, and is refused without one", () =>
    Effect.gen(function*() {
      assert(!("problem" in entries))
      const leader = yield* start({ tokens: new Tokens.Tokens(entries) })
      const follower = FakeNode.make("n2")
      follower.onChange = Effect.fail(new NotLeader({ leader: "n1" }))
      const { url } = yield* start({ node: follower, urlOf: () => leader.url })
      const refused = yield* Effect.flip(ask(request(url)))
      assert.include(refused.message, "answered 401: a token is needed")
      assert.strictEqual(refused.refusal, "Unauthenticated")
      const joined = yield* ask({ ...request(url), credentials: { token: token.token } })
      assert.strictEqual(joined.clusterId, "c")
    }))

  it.live("trusts the given CA, and follows no redirect that leaves TLS", () =>
    Effect.gen(function*() {
      const leader = yield* start()
      const url = yield* redirecting(leader.url)
      const credentials = { tls: { ca: authority().certificate }, token: token.token }
      const refused = yield* Effect.flip(ask({ ...request(url), credentials }))
      assert.include(refused.message, "answered 307")
      assert.isUndefined(leader.node.status.configuration.addresses.get("n4"))
      const asking = yield* Effect.forkChild(ask({ ...request(url), credentials: { token: token.token } }))
      yield* Effect.sleep(300)
      assert.isUndefined(asking.pollUnsafe())
    }))
})

describe("titan serve --join", () => {
  it.live(
    "exits with 1 and the cluster's message if the id is taken, and creates no directory",
    () =>
      Effect.gen(function*() {
        const port = yield* Titan.freePorts(2)
        const path = yield* Titan.directory
        const url = `http://127.0.0.1:${port}`
        const one = yield* Titan.start(["serve", "--id", "n1", "--peer", `n1=${url}`, "--data-dir", `${path}/n1`])
        yield* one.printed(/leads the cluster/)
        const args = ["serve", "--listen", `127.0.0.1:${port + 1}`, "--join", url, "--data-dir", `${path}/new`]
        const taken = yield* Titan.run([...args, "--id", "n1"])
        assert.strictEqual(taken.code, 1)
        assert.include(taken.stderr, `n1 is a member already, at ${url}: two members never share an id`)
        assert.isFalse(existsSync(`${path}/new`))
        const joined = yield* Titan.start([...args, "--id", "n2", "--learner"])
        yield* joined.printed(/listening/)
        const members = yield* Effect.promise(async () => (await fetch(`${url}/v1/members`)).text())
        assert.include(members, `{"id":"n2","url":"http://127.0.0.1:${port + 1}","role":"learner"}`)
      }),
    { tags: "slow" }
  )

  it.live("survives SIGHUP, which reloads certificates, while it waits to be added", () =>
    Effect.gen(function*() {
      const port = yield* Titan.freePorts(2)
      const path = yield* Titan.directory
      const { certificate, key } = pairOf("n4")
      for (const [name, text] of Object.entries({ crt: certificate, key, ca: authority().certificate })) {
        writeFileSync(`${path}/${name}`, text, { mode: 0o600 })
      }
      const files = ["--tls-cert", `${path}/crt`, "--tls-key", `${path}/key`, "--tls-ca", `${path}/ca`]
      const place = ["--listen", `127.0.0.1:${port}`, "--join", `https://127.0.0.1:${port + 1}`]
      const server = yield* Titan.start(["serve", "--id", "n4", ...place, "--data-dir", `${path}/n4`, ...files])
      yield* server.printed(/ECONNREFUSED/)
      server.process.kill("SIGHUP")
      server.process.kill("SIGTERM")
      assert.strictEqual((yield* server.ended).code, 0)
    }))
})
