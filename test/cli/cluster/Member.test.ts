/**
 * Tests the answers of member commands to wrong ids and to a server that was removed, with real
 * processes.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as LocalCluster from "../../processes/LocalCluster.ts"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import * as Titan from "../titan.ts"

describe("titan member", () => {
  it.live(
    "lists, replaces and removes servers, and refuses changes that are probably mistakes",
    () =>
      Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const cluster = yield* LocalCluster.make({ size: 3, sizeMax: 4, root, args: LocalCluster.patient })
        const leader = yield* cluster.leader
        const [one, other] = cluster.nodes.filter((node) => node !== leader)
        if (one === undefined || other === undefined) return assert.fail("three nodes")
        const at = (...nodes: ReadonlyArray<LocalCluster.LocalNode>) => nodes.flatMap(({ url }) => ["--endpoint", url])
        const member = (...args: ReadonlyArray<string>) => Titan.runHere(["member", ...args, ...at(leader, one, other)])

        // A new leader may not have heard from every server yet.
        const { stdout: table } = yield* Effect.repeat(member("list"), {
          until: ({ stdout }) => !stdout.includes("not yet")
        })
        assert.match(table, new RegExp(`${leader.id} +voter, leads +${leader.url} +0 +-`))
        assert.match(table, new RegExp(`${one.id} +voter +${one.url} +\\d+ +\\d+ ms ago`))
        for (const up of [leader, one]) {
          const removes = yield* member("replace", up.id, other.id)
          assert.strictEqual(removes.code, 3)
          assert.include(
            removes.stderr,
            `${other.id} already votes and ${up.id} is up, so this would only remove ${up.id}`
          )
        }
        const taken = yield* member("add", "n9", other.url)
        assert.strictEqual(taken.code, 3)
        assert.include(taken.stderr, `the server at ${other.url} is ${other.id}`)

        yield* one.stop("SIGKILL")
        const elsewhere = yield* member("replace", one.id, `${other.id}=http://127.0.0.1:9`)
        assert.strictEqual(elsewhere.code, 3)
        assert.include(elsewhere.stderr, `${other.id} is already a member, at ${other.url}`)
        // The new server joins while the command waits for it.
        const [replaced, fresh] = yield* Effect.all([
          Titan.runHere(["member", "replace", one.id, "n4", "--timeout-ms", "20000", ...at(leader, other)]),
          cluster.join("--learner")
        ], { concurrency: 2 })
        assert.deepStrictEqual([replaced.code, replaced.stderr], [0, ""])
        assert.notInclude(fresh.output(), "can be stopped")

        // The only endpoint is the server that gets removed.
        const removed = yield* Titan.runHere(["member", "remove", leader.id, ...at(leader)])
        assert.deepStrictEqual([removed.code, removed.stderr], [0, ""])
        assert.match(removed.stdout, new RegExp(`^${leader.id} is no longer a member; 2 voters`))
        // A removed follower knows the leader, and can therefore find the members, until it hasn't
        // heard from the leader for an election timeout.
        const listed = yield* Effect.repeat(
          Titan.runHere(["member", "list", "--timeout-ms", "2000", ...at(leader)]),
          { until: ({ code }) => code !== 0 }
        )
        assert.strictEqual(listed.code, 4)
        assert.include(listed.stderr, `${leader.url}: ${leader.id} is not a member of its cluster`)
        const left = JSON.parse((yield* Titan.runHere(["member", "list", "--json", ...at(other)])).stdout) as {
          members: Array<{ id: string }>
        }
        assert.sameMembers(left.members.map(({ id }) => id), [other.id, fresh.id])
      }).pipe(Effect.scoped),
    90_000
  )
})
