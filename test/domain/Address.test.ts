/** Addresses in the configuration: how members change them, and which ones are not valid. */
import { assert, describe, it } from "@effect/vitest"
import { addressProblem } from "../../src/domain/Address.ts"
import * as AddressChange from "../../src/domain/AddressChange.ts"
import * as Configuration from "../../src/domain/Configuration.ts"
import * as ConfigurationChanges from "../../src/domain/ConfigurationChanges.ts"
import * as ConfigurationHistory from "../../src/domain/ConfigurationHistory.ts"
import { configurationOf, leading, promote } from "./Changes.ts"

const place = (number: number): string => `http://10.0.0.${number}:7101`

const three = Configuration.ofVoters(
  ["n1", "n2", "n3"],
  new Map([["n1", place(1)], ["n2", place(2)], ["n3", place(3)]])
)

const situated = (index: number, configuration: Configuration.Configuration) => ({ index, configuration })

describe("a member that has moved", () => {
  it("gets its new address through an entry that changes nothing else; a non-member gets no such entry", () => {
    const next = AddressChange.moved(three, new Map([["n3", place(33)], ["n9", place(9)]]))
    assert.deepStrictEqual(next, { ...three, addresses: new Map([...three.addresses, ["n3", place(33)]]) })
    assert.strictEqual(AddressChange.moved(three, new Map([["n3", place(3)]])), three)
  })

  it("gets its new address written by the leader only, once, and not during another change", () => {
    const cluster = leading()
    const event = { _tag: "Moved", addresses: new Map([["n3", place(33)]]) } as const
    cluster.step("n2", event)
    cluster.settle()
    assert.strictEqual(configurationOf(cluster).addresses.size, 0)
    cluster.reconfigure("n1", promote("n2"))
    cluster.step("n1", event)
    assert.strictEqual(configurationOf(cluster).addresses.size, 0)
    cluster.settle()
    cluster.step("n1", event)
    cluster.settle()
    for (const id of ["n1", "n2", "n3"]) assert.deepStrictEqual(configurationOf(cluster, id).addresses, event.addresses)
    const { lastIndex } = cluster.state("n1").log
    cluster.step("n1", event)
    assert.strictEqual(cluster.state("n1").log.lastIndex, lastIndex)
  })

  it("is still the same server, unless it was removed in between", () => {
    const moved = AddressChange.moved(three, new Map([["n3", place(33)]]))
    const without = Configuration.ofVoters(["n1", "n2"])
    const before = ConfigurationHistory.beginning(situated(0, three))
    const readded = situated(5, moved)
    const gone = situated(4, without)
    assert.deepStrictEqual(AddressChange.membersThroughout(before, ConfigurationHistory.appended(before, [readded])), [
      "n1",
      "n2",
      "n3"
    ])
    assert.deepStrictEqual(
      AddressChange.membersThroughout(before, ConfigurationHistory.appended(before, [gone, readded])),
      [
        "n1",
        "n2"
      ]
    )
    // A change that is rolled back, and another one in its place.
    const changed = ConfigurationHistory.appended(before, [gone])
    assert.deepStrictEqual(AddressChange.membersThroughout(changed, ConfigurationHistory.truncated(changed, 3)), [
      "n1",
      "n2"
    ])
    // A snapshot hides the configurations in between.
    assert.deepStrictEqual(AddressChange.membersThroughout(before, ConfigurationHistory.beginning(readded)), [])
  })
})

describe("an unspecified address", () => {
  it("is refused however it is written, and the error says what to use instead", () => {
    for (const url of ["http://0.0.0.0:7101", "https://[::]:7101/", "http://0:1", "http://[::ffff:0.0.0.0]:1"]) {
      assert.include(addressProblem(url), "use the name or IP address at which they reach it", url)
      const added = ConfigurationChanges.after(three, [{ _tag: "Add", id: "n4", address: url, becomes: "Voter" }])
      assert.strictEqual(added, addressProblem(url))
    }
    for (const url of [place(1), "http://localhost:1", "http://[::1]:1", "n1"]) {
      assert.isUndefined(addressProblem(url), url)
    }
  })
})
