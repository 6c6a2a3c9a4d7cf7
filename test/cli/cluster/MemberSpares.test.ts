/** The commands and previews of a cluster that keeps three voters. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { KeptVoters } from "../../../src/services/status/KeptVoters.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { start } from "../../layers/httpRequests.ts"
import * as Titan from "../titan.ts"

/** Starts a leader with three voters and the spares n4 and n5. Only n5 has caught up. */
const keeping = Effect.fnUntraced(function*(seen: Partial<KeptVoters> = {}) {
  const node = FakeNode.make()
  const spares = ["n4", "n5"]
  const configuration = { ...Configuration.make({ voters: ["n1", "n2", "n3"], learners: spares }), joining: spares }
  const keptVoters = { count: 3, replaceAfterMs: 300_000, ready: ["n5"], silent: [], ...seen }
  node.status = { ...node.status, configuration, keptVoters }
  const { url } = yield* start({ node })
  const member = (...args: ReadonlyArray<string>) =>
    Effect.map(Titan.runHere(["member", ...args, "--endpoint", url]), ({ stderr, stdout }) => stdout + stderr)
  return { member, node, url, nowhere: `http://127.0.0.1:${yield* Titan.freePorts(1)}` }
})

describe("with --keep-voters, titan member", () => {
  it.live("list shows the spares, and who is about to be replaced", () =>
    Effect.gen(function*() {
      const { member } = yield* keeping({ silent: [{ id: "n3", leftMs: 60_000, spare: "n5" }] })
      assert.match(yield* member("list"), /\nn5 +spare [^]*spares: n4 \(not ready\), n5\nn3 is replaced by n5 in 60 s/)
      assert.deepStrictEqual(JSON.parse(yield* member("list", "--json")).spares, ["n4", "n5"])
    }))

  it.live.each(
    [
      ["is down", { contactAgeMs: 9000, cuts: [] }, /0 may fail\n/],
      [
        "is cut off",
        { contactAgeMs: 5, cuts: [{ id: "n2", peer: "n3" }] },
        /0 may fail\nn2 and n3 can't reach each other/
      ]
    ] as const
  )("list and previews count a voter that %s", ([, { contactAgeMs, cuts }, text]) =>
    Effect.gen(function*() {
      const { member, node } = yield* keeping()
      const healthy = { progress: "Replicate", matchIndex: 0, contactAgeMs: 5 } as const
      node.status = {
        ...node.status,
        cuts,
        followers: [{ ...healthy, id: "n2" }, { ...healthy, id: "n3", contactAgeMs }]
      }
      assert.match(yield* member("list"), text)
      const { after, before } = JSON.parse(yield* member("replace", "n3", "n5", "--dry-run", "--json"))
      assert.deepStrictEqual([before.mayFail, after.mayFail], [0, 1])
    }))

  it.live("add promises no vote to a spare", () =>
    Effect.gen(function*() {
      const { member, nowhere } = yield* keeping()
      assert.match(yield* member("add", "n5", nowhere), /^n5 is a spare, .*; 3 voters/)
      assert.match(
        yield* member("add", "n6", nowhere, "--timeout-ms", "1500"),
        /It waits as a spare once it has caught up. The leader removes it if it stays silent for 5 min$/
      )
    }), { tags: "slow" })

  it.live("remove and promote say what becomes of the number of voters", () =>
    Effect.gen(function*() {
      const { member } = yield* keeping()
      assert.match(yield* member("promote", "n4"), /4 voters .* That is more than --keep-voters 3/)
      assert.match(yield* member("remove", "n3"), /3 voters .* 1 may fail$/)
      assert.match(yield* member("remove", "n2"), /2 voters .* the leader gives n5 a vote next$/)
    }))

  it.live("previews count a spare as a voter only if a vote is free, like those of the API", () =>
    Effect.gen(function*() {
      const { member, nowhere, url } = yield* keeping()
      const after = (...args: ReadonlyArray<string>) =>
        Effect.map(member(...args, "--dry-run", "--json"), (text) => JSON.parse(text).after)
      assert.deepStrictEqual((yield* after("add", "n6", nowhere)).voters, ["n1", "n2", "n3"])
      assert.deepStrictEqual((yield* after("replace", "n3", "n4")).voters, ["n1", "n2", "n4"])
      const removed = { voters: ["n1", "n2", "n5"], learners: ["n4"], quorum: 2, mayFail: 1 }
      assert.deepStrictEqual(yield* after("remove", "n3"), removed)
      const response = yield* Effect.promise(() => fetch(`${url}/v1/members/n3?dry-run=true`, { method: "DELETE" }))
      assert.deepStrictEqual(JSON.parse(yield* Effect.promise(() => response.text())).after, removed)
    }))
})
