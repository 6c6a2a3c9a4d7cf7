import { assert, it } from "@effect/vitest"
import { withProgress } from "../../src/domain/Pipeline.ts"
import { initial } from "../../src/domain/Progress.ts"
import { answersTo, received, stepped } from "./Given.ts"
import { PureCluster } from "./PureCluster.ts"

it("rule L11: a ReadIndex request from a follower that has forgotten entries needs a heartbeat round", () => {
  const cluster = new PureCluster({ voters: ["n1", "n2", "n3"] })
  cluster.elect("n1")
  cluster.run(60)
  const leader = withProgress(cluster.leaderState("n1"), "n3", { ...initial(1, 0), doubt: { _tag: "Proved" } })
  const asked = stepped(leader, received("n3", { _tag: "RequestReadIndex", term: 1, ask: 7 }), 1000)
  assert.deepEqual(answersTo(asked, "n3").map(({ _tag }) => _tag), ["AppendEntries"])
})
