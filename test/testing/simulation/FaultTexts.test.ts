import { assert, describe, it } from "@effect/vitest"
import { faultText } from "../../../src/testing/simulation/FaultTexts.ts"

describe("the text of a fault", () => {
  it("is a sentence about the server that it affects", () => {
    assert.strictEqual(
      faultText({ _tag: "ClockRate", node: "n1", rate: .25 }, "n1"),
      "n1's clock runs at 25 % of the right speed"
    )
    assert.strictEqual(faultText({ _tag: "WallClock", node: "leader", byMs: -90 }, "n2"), "n2's date is 90 ms behind")
    assert.strictEqual(
      faultText({ _tag: "Crash", node: "leader", keepUnits: 1 }, "n3"),
      "n3 is down, and keeps 1 write that it had not synced"
    )
  })

  it("names the servers that a fault of the network divides", () => {
    assert.strictEqual(
      faultText({ _tag: "Partition", groups: [["n1"], ["n2", "n3"]] }, undefined),
      "the network is split: n1 | n2 n3"
    )
  })
})
