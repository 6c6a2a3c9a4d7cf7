/** Tests that the traces of clients continue in real servers, on free loopback ports. */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Tracer from "effect/Tracer"
import { createServer } from "node:http"
import * as Database from "../../../src/features/sql/Database.ts"
import * as ClientFrames from "../../../src/layers/client-protocol/ClientFrames.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as GuardedNode from "../../../src/layers/teams/GuardedNode.ts"
import * as Server from "../../../src/server/Server.ts"
import { ofNode } from "../../../src/services/client/Connection.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { directory } from "../../cli/titan.ts"
import { attributesOf, durationOf, recording } from "../../fixtures/spans.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { leaderOf, settled } from "../cluster.ts"
import { bytes, journal } from "../journal.ts"

const stages = ["", " > titan.append", " > titan.commit", " > titan.apply"]
const written = ["titan.write", ...stages.map((stage) => `titan.write > titan.propose${stage}`)]

const connect = (url: string) =>
  Effect.map(Layer.build(RaftClientHttp.layer({ endpoints: [url], deadlineMs: 30_000 })), Context.get(RaftClient))

/** Starts a server in a program that has a tracer, and waits until it leads. */
const start = Effect.fnUntraced(function*(way: string, options: Partial<Server.StoreOptions> = {}) {
  const traces = recording()
  const url = `http://127.0.0.1:${yield* freePorts(1)}`
  const server = Server.layer({ id: "n1", peers: { n1: url }, directory: yield* directory, ...options })
  const services = yield* Effect.withTracer(Layer.build(server), traces.tracer)
  const client = way === "remote" ? yield* connect(url) : Context.get(services, RaftClient)
  const store = KeyValueClient.make(client)
  yield* store.txn(Txn.all(Txn.put("ready", "")))
  return { ...traces, client, store }
})

const together = { concurrency: "unbounded" } as const

describe.each(["remote", "embedded"])("the trace of a %s client", (way) => {
  it.live("has the server's spans of its own requests, although they share batches", () =>
    Effect.gen(function*() {
      const { below, inSpan, spans, store } = yield* start(way)
      yield* Effect.all([
        store.put("first", ""),
        inSpan("put")(store.put("a", "")),
        // Effect's default tracer exports nothing, so the server's spans would lack their parent.
        Effect.withSpan(store.put("b", ""), "no tracer"),
        inSpan("not sampled", { sampled: false })(store.put("c", "")),
        inSpan("txn")(store.txn(Txn.all(Txn.put("d", "")))),
        store.get("a"),
        ...(["linearizable", "follower", "stale"] as const).map((consistency) =>
          inSpan(consistency)(store.get("a", { consistency }))
        )
      ], together)
      assert.deepStrictEqual([below("put"), below("txn")], [written, written])
      for (const name of ["linearizable", "follower", "stale"]) assert.deepStrictEqual(below(name), ["titan.read"])
      // A command is answered just before its spans end.
      yield* store.put("last", "")
      const titans = spans.filter(({ name }) => name.startsWith("titan."))
      assert.lengthOf(titans, 2 * written.length + 3)
      assert.notInclude(titans.map(durationOf), undefined)
    }))

  it.live("has its SQL statements, although they share a command", () =>
    Effect.gen(function*() {
      const { below, client, inSpan, named } = yield* start(way, { databases: { shop: {} } })
      const shop = Database.make(client, "shop")
      yield* shop.migrate("create table t (v)")
      const insert = shop.run("insert into t values (1)")
      // The client groups only statements that it knows.
      yield* insert
      yield* Effect.all([insert, inSpan("a")(insert), inSpan("b")(insert)], together)
      // A client asks again while a statement is slow, so there may be further spans.
      assert.includeMembers([...below("a")], written.map((path) => `INSERT shop > ${path}`))
      assert.include(below("b"), "INSERT shop > titan.write")
      const [first, second] = named("titan.write")
      assert.deepStrictEqual(second?.links.map(({ span }) => span.spanId), [first?.spanId])
      yield* inSpan("query")(shop.all("select * from t"))
      assert.include(below("query"), "SELECT shop > titan.read")
      yield* inSpan("transaction")(shop.transaction((tx) => tx.run("insert into t values (2)")))
      assert.includeMembers([...below("transaction")], written.map((path) => `TRANSACTION shop > ${path}`))
    }), { tags: "slow" })
})

describe("the spans of requests", () => {
  it.live("also reach a server over a WebSocket", () =>
    Effect.gen(function*() {
      const { below, inSpan, tracer } = recording()
      const server = () =>
        createServer().prependListener("upgrade", ({ headers }) => {
          if (headers.upgrade === ClientFrames.protocol) headers.upgrade = "another"
        })
      const url = yield* FakeNode.serve(FakeNode.make(), ClientHttp.layer({ urlOf: () => undefined }), { server }).pipe(
        Effect.provideService(RaftNode.Tracing, true),
        Effect.withTracer(tracer)
      )
      const store = KeyValueClient.make(yield* connect(url))
      yield* inSpan("caller")(Effect.andThen(store.put("a", ""), store.get("a")))
      assert.deepStrictEqual(below("caller"), ["titan.write", "titan.read"])
    }))

  it.effect("have their own errors, and keep their commands when a limited token is refused others", () => {
    const { find, named, spans, tracer } = recording()
    return Effect.gen(function*() {
      const stateMachine = Layer.effect(StateMachine)(Effect.map(StateMachine, (machine): StateMachine["Service"] => ({
        ...machine,
        nodeHooks: {
          ...machine.nodeHooks,
          permit: (_, request) => request.length === 1 ? request : new RaftNode.Forbidden({ needed: "write" })
        },
        levels: { supported: 3, neededFor: () => 0 }
      }))).pipe(Layer.provide(journal()))
      const cluster = yield* settled({ stateMachine })
      const rights = [{ role: "write", kind: "prefix", name: "a", isPrefix: true }] as const
      const node = GuardedNode.make(
        cluster.node(yield* leaderOf(cluster)),
        () => ({ name: "a", role: "write", rights })
      )
      const asked = ["refused", "a", "b"].map((text) => ({ command: bytes(text), sequenced: undefined }))
      const parents = [true, true, false].map((sampled, at) => ({
        at,
        span: Tracer.externalSpan({ traceId: `trace ${at}`, spanId: "caller", sampled })
      }))
      yield* whileTimePasses(ofNode(node, () => undefined).propose(asked, parents))
      assert.deepStrictEqual(named("titan.write").map(attributesOf), [{ "error.type": "Forbidden" }, {}])
      assert.strictEqual(find("titan.propose").traceId, "trace 1")
      assert.sameMembers([...new Set(spans.map(({ traceId }) => traceId))], ["trace 0", "trace 1"])
    }).pipe(Effect.provideService(RaftNode.Tracing, true), Effect.withTracer(tracer))
  })
})
