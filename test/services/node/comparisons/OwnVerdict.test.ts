import { assert, describe, it } from "@effect/vitest"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { alarms, compared, inCluster, verdictOn } from "../comparedCluster.ts"

describe("a stored verdict", () => {
  const verdict = (machine: string): string => JSON.stringify({ diverged: [{ machine, index: 1 }] })
  const store = verdict("key-value store")
  const cases: ReadonlyArray<readonly [string, TestCluster.LayerOptions, string, number]> = [
    ["ends when the states agree, even if all servers have one", {}, store, 3],
    ["ends if its machine is no longer compared", {}, verdict("gone"), 3],
    ["is dropped with comparisons off", { settings: { compareIntervalMs: 0 } }, store, 0],
    ["is dropped by the only member", { size: 1 }, store, 0],
    ["is dropped if it is unreadable", {}, "{", 0]
  ]
  for (const [title, options, notes, alarmsAtStart] of cases) {
    it.effect(
      title,
      inCluster(options, function*(cluster) {
        yield* compared
        for (const [id, disk] of cluster.disks) {
          yield* cluster.crash(id)
          assert.isUndefined(verdictOn(disk))
          Object.assign(disk, { verdictNotes: Buffer.from(notes) })
        }
        for (const id of cluster.ids) yield* cluster.restart(id)
        assert.lengthOf(yield* alarms(cluster), alarmsAtStart)
        yield* compared
        yield* KeyValueClient.make(cluster.client).put("key", "value")
        assert.isEmpty(yield* alarms(cluster))
        for (const disk of cluster.disks.values()) {
          assert.deepStrictEqual(JSON.parse(new TextDecoder().decode(verdictOn(disk))), { diverged: [] })
        }
      })
    )
  }
})
