import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import { json, send, start } from "../../layers/httpRequests.ts"

describe("health checks", () => {
  it.live("/livez is 200 while the process answers; /readyz is 503 with the reason: no leader, or not a member", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      assert.strictEqual((yield* send(`${url}/readyz`)).status, 200)
      node.status = { ...node.status, role: "Candidate", leaderId: undefined }
      const unready = yield* send(`${url}/readyz`)
      assert.strictEqual(unready.status, 503)
      assert.include((json(unready) as { message: string }).message, "no leader")
      const reasons: ReadonlyArray<[Configuration.Configuration, string]> = [
        [Configuration.unknown, "n1 was added, and is waiting for its first snapshot from n2"],
        [Configuration.ofVoters(["n2"]), "n1 was removed from its cluster"]
      ]
      for (const [configuration, reason] of reasons) {
        node.status = { ...node.status, configuration, leaderId: "n2" }
        const reply = yield* send(`${url}/readyz`)
        assert.strictEqual(reply.status, 503)
        assert.include((json(reply) as { message: string }).message, reason)
      }
      node.status = { ...node.status, configuration: Configuration.make({ voters: ["n2"], learners: ["n1"] }) }
      assert.strictEqual((yield* send(`${url}/readyz`)).status, 200)
      assert.strictEqual((yield* send(`${url}/livez`)).status, 200)
      node.status = { ...node.status, stalled: { work: "Query", from: 7, to: 7, ms: 60_000 } }
      const stalled = "the state machine has stalled: answering a query for 60 s"
      assert.deepStrictEqual(json(yield* send(`${url}/readyz`)), { status: "ok", leader: "n2", disk: "ok", stalled })
    }))

  it.live("/livez is 503 only if a restart helps; ?verbose answers with a line for each check, and the same status", () =>
    Effect.gen(function*() {
      const { node, url } = yield* start()
      node.status = { ...node.status, role: "Follower", leaderId: undefined, leaderless: { forMs: 9e9, wasLed: true } }
      const lines = yield* send(`${url}/readyz?verbose`)
      assert.strictEqual(lines.status, 503)
      assert.match(
        lines.body.toString(),
        /^\[\+\]node ok: .*\n[^]*\n\[-\]leader failed: no leader for [^]*\nreadyz check failed\n$/
      )
      const alive = yield* send(`${url}/livez?verbose`)
      assert.deepStrictEqual([alive.status, String(alive.body)], [200, "[+]node ok: runs\nlivez check passed\n"])
      assert.strictEqual((yield* send(`${url}/readyz?verbose&verbose`)).status, 400)
      node.status = { ...node.status, isStopped: true }
      const dead = yield* send(`${url}/livez`)
      assert.strictEqual(dead.status, 503)
      assert.include((json(dead) as { message: string }).message, "n1 has stopped")
    }))
})
