import { assert, describe, it } from "@effect/vitest"
import * as RestoredId from "../../../src/layers/wire/RestoredId.ts"
import { describeOtherCluster } from "../../../src/server/start/RunningServer.ts"

describe("a new server that meets an existing cluster with its own list of servers", () => {
  const own = { id: "n2", urls: new Map([["n2", "http://n2"], ["n3", "http://n3"]]) }
  const servers = ["n2=http://n2", "n3=http://n3"]
  const timeMs = Date.UTC(2026, 11, 21)

  it.each([
    ["0123456789abcdef", "with another cluster name"],
    [RestoredId.make(timeMs, "0123456789abcdef"), "which was restored or recovered"],
    [RestoredId.ofRecovery("7c1e09aa", timeMs, "5d20f6c3"), "which was restored or recovered"]
  ])("explains the likely cause from the other cluster's id %s", (clusterId, cause) => {
    assert.include(describeOtherCluster(own, { clusterId, member: "n3", isMember: true, servers }), cause)
  })
})
