import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import type { Sequenced } from "../../../../src/domain/Entry.ts"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import {
  DiskFull,
  NotLeader,
  OutcomeUnknown,
  Overloaded,
  SessionExpired,
  Stopped
} from "../../../../src/services/RaftNode.ts"
import { bytes, json, outcomeUnknown, send, start } from "../../../layers/httpRequests.ts"
import * as TextStore from "../../../layers/kv/textStore.ts"

const inSession = (session: string, sequence: string, more: Record<string, string> = {}) => ({
  "titan-session": session,
  "titan-sequence": sequence,
  ...more
})

describe("a write with titan-session and titan-sequence", () => {
  it.live("reaches the node as part of the session, for PUT and DELETE", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const opened = yield* send(`${url}/v1/sessions`, "POST")
      assert.deepStrictEqual([opened.status, json(opened)], [200, { session: 1 }])
      const put = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), inSession("1", "4"))
      assert.deepStrictEqual([put.status, json(put)], [200, { revision: 2 }])
      const first = { "titan-first-unanswered": "3" }
      const deleted = yield* send(`${url}/v1/kv/a`, "DELETE", undefined, inSession("1", "5", first))
      assert.deepStrictEqual([deleted.status, json(deleted)], [200, { revision: 3, deleted: true }])
      assert.deepStrictEqual(node.sequenced, [
        { session: 1, sequence: 4, firstUnanswered: 1 },
        { session: 1, sequence: 5, firstUnanswered: 3 }
      ])
      assert.strictEqual(node.proposed, 0)
    }))

  it.live("can name the timeline that the answer to POST /v1/sessions has", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const timeline = "0123456789abcdef"
      node.status = { ...node.status, timeline }
      assert.deepStrictEqual(json(yield* send(`${url}/v1/sessions`, "POST")), { session: 1, timeline })
      const named: Array<string | undefined> = []
      const { proposeInSession } = node.service
      Object.assign(node.service, {
        proposeInSession: (command: Uint8Array, sequenced: Sequenced, given?: string) => {
          named.push(given)
          return proposeInSession(command, sequenced)
        }
      })
      for (const more of [{ "titan-timeline": timeline }, {}]) {
        const put = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), inSession("1", "1", more))
        assert.strictEqual(put.status, 200)
      }
      assert.deepStrictEqual(named, [timeline, undefined])
      for (const wrong of [{ "titan-timeline": timeline }, inSession("1", "2", { "titan-timeline": "7" })]) {
        const refused = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), wrong)
        assert.strictEqual(refused.status, 400)
        assert.include((json(refused) as { message: string }).message, "titan-timeline: ")
      }
    }))

  it.live("gets a 410 with an unknown outcome if the session has expired", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      node.onSequenced = Effect.fail(new SessionExpired())
      for (const method of ["PUT", "DELETE"]) {
        const reply = yield* send(`${url}/v1/kv/a`, method, undefined, inSession("1", "1"))
        const { message, ...body } = json(reply) as { message: string }
        assert.deepStrictEqual([reply.status, body], [410, { _tag: "SessionExpired", outcome: "unknown" }])
        assert.include(message, "an earlier attempt may have been applied")
      }
    }))

  it.live("gets a 400 if another kind of write had its number", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const machine = Protocol.wire.serve(TextStore.make())
      const answerTo = (command: Uint8Array) =>
        Effect.map(machine.apply([{ index: 1, term: 1, command }]), ([result]) => result ?? bytes(""))
      for (
        const [method, first] of [["PUT", { _tag: "Delete" }], ["DELETE", { _tag: "Put", value: bytes("v") }]] as const
      ) {
        const store = Protocol.wire.on({
          propose: (command) =>
            Effect.tap(answerTo(command), (answer) => Effect.sync(() => (node.onSequenced = Effect.succeed(answer)))),
          read: () => Effect.die("nothing is read")
        })
        yield* store.propose({ ...first, key: "a" })
        const reply = yield* send(
          `${url}/v1/kv/a`,
          method,
          method === "PUT" ? bytes("v") : undefined,
          inSession("1", "1")
        )
        const body = json(reply) as { _tag: string; message: string }
        assert.deepStrictEqual([reply.status, body._tag], [400, "BadRequest"])
        assert.include(body.message, "titan-sequence: another write was applied with this number, and this one was not")
      }
    }))

  it.live("gets a 307 from a follower, like other writes", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ urlOf: (id) => `http://${id}` })
      node.onSequenced = Effect.fail(new NotLeader({ leader: "n2" }))
      const reply = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), inSession("1", "1"))
      assert.deepStrictEqual([reply.status, reply.headers.location], [307, "http://n2/v1/kv/a"])
    }))

  it.live("has an unknown outcome if it is refused and an earlier request may have been applied", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      const unknownAfter = (cause: Error) => Object.assign(new OutcomeUnknown(), { cause })
      const cases = [
        [new NotLeader({}), 503, { _tag: "NoLeader", outcome: "unknown" }],
        [unknownAfter(new Overloaded()), 503, { _tag: "Overloaded", outcome: "unknown" }],
        [unknownAfter(new Stopped()), 503, { _tag: "Stopped", outcome: "unknown" }],
        [unknownAfter(new DiskFull({})), 507, { _tag: "DiskFull", outcome: "unknown" }],
        [new OutcomeUnknown(), 504, outcomeUnknown],
        [new Overloaded(), 503, { _tag: "Overloaded", outcome: "not-applied" }]
      ] as const
      for (const [error, status, body] of cases) {
        node.onSequenced = Effect.fail(error)
        const reply = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"), inSession("1", "1"))
        assert.strictEqual(reply.status, status)
        assert.deepInclude(json(reply), body)
      }
      node.onPropose = Effect.fail(new NotLeader({}))
      const alone = yield* send(`${url}/v1/kv/a`, "PUT", bytes("v"))
      assert.deepInclude(json(alone), { _tag: "NoLeader", outcome: "not-applied" })
    }))

  const bad: ReadonlyArray<[Record<string, string>, string]> = [
    [{ "titan-session": "1" }, "titan-sequence"],
    [{ "titan-sequence": "1" }, "titan-session"],
    [{ "titan-first-unanswered": "1" }, "titan-first-unanswered"],
    [inSession("0", "1"), "titan-session"],
    [inSession("1", "0"), "titan-sequence"],
    [inSession("1", "1.5"), "titan-sequence"],
    [inSession("abc", "1"), "titan-session"],
    [inSession("1", "99999999999999999"), "titan-sequence"],
    [inSession("1", "1", { "titan-first-unanswered": "-1" }), "titan-first-unanswered"],
    [inSession("1", "1", { "titan-first-unanswered": "2" }), "titan-first-unanswered"]
  ]
  for (const [headers, named] of bad) {
    it.live(`${JSON.stringify(headers)} gets a 400 that names ${named}, and nothing is written`, () =>
      Effect.gen(function*() {
        const { node, url } = yield* start()
        for (const method of ["PUT", "DELETE"]) {
          const reply = yield* send(`${url}/v1/kv/a`, method, method === "PUT" ? bytes("v") : undefined, headers)
          const body = json(reply) as { _tag: string; message: string }
          assert.deepStrictEqual([reply.status, body._tag], [400, "BadRequest"])
          assert.isTrue(body.message.startsWith(`${named}: `), body.message)
        }
        assert.deepStrictEqual([node.proposed, node.sequenced.length], [0, 0])
      }))
  }
})

describe("POST /v1/sessions", () => {
  it.live("fails like a write if the server cannot open a session", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start({ urlOf: (id) => `http://${id}` })
      const cases = [
        [new NotLeader({ leader: "n2" }), 307, "NotLeader"],
        [new NotLeader({}), 503, "NoLeader"],
        [new Overloaded(), 503, "Overloaded"],
        [new Stopped(), 503, "Stopped"],
        [new OutcomeUnknown(), 504, "OutcomeUnknown"]
      ] as const
      for (const [error, status, tag] of cases) {
        node.onOpenSession = Effect.fail(error)
        const reply = yield* send(`${url}/v1/sessions`, "POST")
        assert.deepStrictEqual([reply.status, (json(reply) as { _tag: string })._tag], [status, tag])
      }
    }))

  it.live("refuses web pages and parameters", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const page = yield* send(`${url}/v1/sessions`, "POST", undefined, { origin: "http://evil" })
      assert.deepStrictEqual([page.status, (json(page) as { _tag: string })._tag], [403, "Forbidden"])
      assert.strictEqual((yield* send(`${url}/v1/sessions?dry-run=true`, "POST")).status, 400)
    }))
})
