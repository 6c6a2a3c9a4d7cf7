/**
 * Tests routes of a program beside those of the key-value store, when their handlers fail with an
 * error of Titan.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { LockTimeout } from "../../../src/features/coordination/Lock.ts"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as KvHttp from "../../../src/server/api/KeyValueHttp.ts"
import { DeadlineExceeded, NoLeader, Unauthorized } from "../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import { Malformed } from "../../../src/services/StateMachine.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { bytes, json, type Reply, send } from "../../layers/httpRequests.ts"

const done = HttpServerResponse.text("done")

/** Hides the errors of a handler from the types, because `FakeNode.serve` expects none. */
const failing = <A>(handler: Effect.Effect<A, unknown>) => handler as Effect.Effect<A>

/** A route that writes with `node` and passes its errors on. */
const writing = (node: FakeNode.FakeNode) =>
  HttpRouter.add("PUT", "/own", failing(Effect.as(node.service.propose(bytes("x")), done)))

const answerOf = ({ body, headers, status }: Reply) => ({
  status,
  body: body.length === 0 ? "" : JSON.parse(body.toString()),
  retryAfter: headers["retry-after"],
  location: headers.location?.replace(/\/(?:own|v1\/kv\/a)\?/, "/?"),
  cacheControl: headers["cache-control"]
})

const failures: ReadonlyArray<readonly [name: string, error: RaftNode.ProposeError]> = [
  ["NotLeader", new RaftNode.NotLeader({ leader: "n2" })],
  ["NotLeader without a leader", new RaftNode.NotLeader({})],
  ["Overloaded", new RaftNode.Overloaded()],
  ["DiskFull", new RaftNode.DiskFull()],
  ["DiskFull for the store", new RaftNode.DiskFull({ isStoreFull: true })],
  ["TooLarge", new RaftNode.TooLarge({ sizeBytes: 3, limitBytes: 2 })],
  ["OutcomeUnknown", new RaftNode.OutcomeUnknown()],
  ["Stopped", new RaftNode.Stopped()]
]

const urlOf = (id: string) => id === "n2" ? "http://127.0.0.1:7102" : undefined

describe("a route of a program that fails with an error of Titan", () => {
  for (const [name, error] of failures) {
    it.live(`answers like the store's own routes: ${name}`, () =>
      Effect.gen(function*() {
        const node = FakeNode.make()
        node.onPropose = Effect.fail(error)
        const url = yield* FakeNode.serve(node, Layer.merge(KvHttp.layer({ urlOf }), writing(node)))
        const own = answerOf(yield* send(`${url}/own?consistency=stale`, "PUT", bytes("x")))
        assert.deepStrictEqual(own, answerOf(yield* send(`${url}/v1/kv/a?consistency=stale`, "PUT", bytes("x"))))
        assert.isAbove(own.status, 299)
      }))
  }

  it.live("redirects to the leader without the store too", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      node.onPropose = Effect.fail(new RaftNode.NotLeader({ leader: "n2" }))
      const url = yield* FakeNode.serve(node, Layer.merge(ClientHttp.layer({ urlOf }), writing(node)))
      const { headers, status } = yield* send(`${url}/own?a=1`, "PUT", bytes("x"))
      assert.deepStrictEqual([status, headers.location], [307, "http://127.0.0.1:7102/own?a=1"])
    }))

  const attempts = [{ url: "http://10.0.0.1:7101", reason: "connect ECONNREFUSED 10.0.0.1:7101" }]
  const ofClients = [
    [new NoLeader({ deadlineMs: 5000, attempts }), 503, { _tag: "NoLeader", outcome: "not-applied" }],
    [new DeadlineExceeded({ deadlineMs: 5000, attempts }), 503, { _tag: "DeadlineExceeded", outcome: "not-applied" }],
    [new LockTimeout({ name: "a", waitMs: 0 }), 503, { _tag: "LockTimeout", outcome: "not-applied" }],
    [
      new KeyValueClient.LockLost({ name: "a", token: 7, reason: "Deleted", outcome: "unknown" }),
      504,
      { _tag: "LockLost", outcome: "unknown" }
    ],
    [
      new KeyValueClient.RevisionMismatch({ key: "a", revision: 7 }),
      409,
      { _tag: "RevisionMismatch", revision: 7, outcome: "not-applied" }
    ],
    [
      new Malformed({ message: "a key must not be empty", reason: "Unencodable" }),
      400,
      { _tag: "BadRequest", message: "a key must not be empty", outcome: "not-applied" }
    ]
  ] as const
  for (const [error, status, body] of ofClients) {
    it.live(`answers ${status} for ${error._tag} of a client, without the addresses of servers`, () =>
      Effect.gen(function*() {
        const url = yield* FakeNode.serve(FakeNode.make(), HttpRouter.add("GET", "/own", failing(Effect.fail(error))))
        const reply = yield* send(`${url}/own`)
        assert.deepStrictEqual([reply.status, json(reply)], [status, body])
      }))
  }

  it.live("answers an empty 500 if the program's own token is refused, or its own code fails", () =>
    Effect.gen(function*() {
      const routes = Layer.mergeAll(
        HttpRouter.add("GET", "/token", failing(Effect.fail(new Unauthorized({ attempts: [] })))),
        HttpRouter.add(
          "GET",
          "/machine",
          failing(Effect.fail(new Malformed({ message: "apply threw", reason: "Failed" })))
        ),
        HttpRouter.add("GET", "/own", failing(Effect.fail("mine")))
      )
      const url = yield* FakeNode.serve(FakeNode.make(), routes)
      for (const path of ["/token", "/machine", "/own"]) {
        const { body, status } = yield* send(url + path)
        assert.deepStrictEqual([status, body.toString()], [500, ""], path)
      }
    }))
})
