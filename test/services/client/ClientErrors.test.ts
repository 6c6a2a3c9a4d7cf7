import { assert, describe, it } from "@effect/vitest"
import { NoLeader } from "../../../src/services/client/ClientErrors.ts"
import type { Obstacle } from "../../../src/services/errors/Obstacle.ts"

const messageFor = (reason: string, obstacle: Obstacle): string =>
  new NoLeader({ deadlineMs: 500, attempts: [{ url: "http://n1", reason, obstacle }] }).message

describe("the message of NoLeader", () => {
  it("gives the failure of each server before the advice", () => {
    assert.strictEqual(
      messageFor("connect ECONNREFUSED", "NotListening"),
      "not applied: no server that leads was found within 500 ms; http://n1: connect ECONNREFUSED; " +
        "check that a majority of the servers is running, or all if the cluster is new; titan status shows the cause"
    )
  })

  it("does not blame the servers if a proxy is the cause", () => {
    const reason = "a proxy in front of the server removes the header Upgrade: let it pass on"
    assert.strictEqual(
      messageFor(reason, "Proxy"),
      `not applied: no server that leads was found within 500 ms; http://n1: ${reason}`
    )
  })
})
