import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as Figure3 from "../../../src/testing/rules/Figure3.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const remove = { _tag: "Remove", id: "n3" } as const
const add = { _tag: "Add", id: "n3", address: undefined, becomes: "Voter" } as const

it.effect.each(
  [
    ["no configuration", undefined],
    ["a list of the others", Configuration.ofVoters(["n1", "n2"])]
  ] as const
)("a removed node returns with an empty disk and %s", ([, configuration]) =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* KeyValueClient.make(cluster.client).put("greeting", "hello")
    yield* cluster.client.reconfigure([remove])
    yield* cluster.loseDisk("n3", configuration)
    assert.deepStrictEqual(cluster.running(), ["n1", "n2"])
    assert.deepStrictEqual([...cluster.disks.values()].map((disk) => Figure3.lastIndexOf(disk.durable()) > 0), [
      true,
      true,
      false
    ])
    yield* cluster.restart("n3")
    assert.deepStrictEqual((yield* cluster.node("n3").status).configuration.voters, configuration?.voters ?? [])
    yield* cluster.client.reconfigure([add])
    yield* Effect.sleep("5 seconds")
    const { configuration: { voters }, lastApplied } = yield* cluster.node("n3").status
    assert.sameMembers([...voters], ["n1", "n2", "n3"])
    assert.strictEqual(lastApplied, cluster.figure3.committed.length)
  }).pipe(Effect.provide(TestCluster.layer())))

it.effect("a member keeps its disk, and so does a node that would begin as a member", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const disk = cluster.disks.get("n3")
    assert.include((yield* Effect.flip(cluster.loseDisk("n3"))).message, "remove it first")
    yield* cluster.client.reconfigure([remove])
    const refusal = yield* Effect.flip(cluster.loseDisk("n3", Configuration.ofVoters(cluster.ids)))
    assert.include(refusal.message, "list only the other nodes")
    assert.strictEqual(cluster.disks.get("n3"), disk)
    assert.include(cluster.running(), "n3")
  }).pipe(Effect.provide(TestCluster.layer())))

it.effect("a cluster refuses to empty a user's own storage", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* cluster.client.reconfigure([remove])
    assert.include((yield* Effect.flip(cluster.loseDisk("n3"))).message, "your own storage")
  }).pipe(Effect.provide(TestCluster.layer({ storage: (_, memory) => memory }))))

it.effect(
  "a node loses its databases with its disk, and gets them back",
  () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const hasFile = () => existsSync(cluster.databaseFile("n3", "shop"))
      yield* Effect.sleep("5 seconds")
      yield* cluster.client.reconfigure([remove])
      assert.isTrue(hasFile())
      yield* cluster.loseDisk("n3")
      assert.isFalse(hasFile())
      yield* cluster.restart("n3")
      yield* cluster.client.reconfigure([add])
      yield* Effect.sleep("5 seconds")
      assert.isTrue(hasFile())
    }).pipe(
      Effect.provide(
        TestCluster.layer({ databases: { shop: { migrations: { "1.sql": "create table orders (id)" } } } })
      )
    ),
  { tags: "slow" }
)
