import { assert, it } from "@effect/vitest"
import { findLeader } from "../../../src/server/ui/ClusterViews.ts"
import { report, type ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import * as FakeNode from "../../layers/fakeNode.ts"

const server = (clusterId: string, term: number, leader: string | null): ServerStatus => ({
  ...report(FakeNode.make().status, () => undefined),
  clusterId,
  term,
  leader: leader === null ? null : { id: leader, url: null }
})

it("the dashboard shows the leader of the latest term of its own cluster", () => {
  const own = server("old", 5, "n1")
  const restored = server("restored", 9, null)
  assert.strictEqual(findLeader(own, [own, restored]), "n1")
  assert.isUndefined(findLeader(restored, [own, restored]))
  assert.isUndefined(findLeader(own, [own, server("old", 6, null)]))
})
