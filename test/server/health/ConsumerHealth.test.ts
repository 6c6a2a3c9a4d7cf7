import { assert, it } from "@effect/vitest"
import { visibleStatus } from "../../../src/layers/teams/VisibleStatus.ts"
import { troubledConsumers } from "../../../src/server/health/ConsumerHealth.ts"
import type { ConsumerStatus } from "../../../src/services/status/OwnMachine.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { surveyOf, up, view } from "../../ui/overview/views.ts"

const shop = (fields: Partial<ConsumerStatus>, machine = "shop") => ({
  machine,
  entries: 9,
  consumers: [{ name: "mail", position: 7, backlog: 2, backlogBytes: 1, backlogBytesMax: 100, ...fields }]
})

const found = (fields: Partial<ConsumerStatus>) =>
  troubledConsumers(surveyOf(view([up("n1", { ownMachines: [shop(fields)] })])))

it("a few failures and a quarter of the limit are no problem", () => {
  assert.deepStrictEqual(found({ failures: 4, error: "down", backlogBytes: 25 }), [])
  assert.deepStrictEqual(found({ backlogBytes: 99 }).map(({ name }) => name), ["consumerBehind"])
})

it("the error of a consumer stays text", () => {
  assert.deepStrictEqual(found({ failures: 5, error: "\u001b[2J\n{servers}" }).map(({ text }) => text), [
    "the consumer mail of shop has failed 5 times in a row (\\u001b[2J\\n{servers})"
  ])
})

it("the leader's view counts, and without a leader the latest one", () => {
  const full = { ownMachines: [shop({ backlogBytes: 100 })], lastApplied: 1e6 }
  assert.deepStrictEqual(troubledConsumers(surveyOf(view([up("n1"), up("n2", full)]))), [])
  const leaderless = surveyOf(view([up("n2"), up("n3", full)], null))
  assert.deepStrictEqual(troubledConsumers(leaderless).map(({ ids }) => ids), [["n3"]])
})

it("a consumer that waits, or that the leader's program lacks, is a problem", () => {
  const texts = (leader: object, follower: object = {}) => {
    const having = (fields: object) => ({ ownMachines: [{ machine: "shop", entries: 9, ...fields }] })
    return troubledConsumers(surveyOf(view([up("n1", having(leader)), up("n2", having(follower))]))).map((one) =>
      `${one.text}; ${one.advice.split(". ")[0]}`
    )
  }
  const starting = { waitingConsumers: [{ name: "mail" }] }
  assert.deepStrictEqual(texts(starting, starting), [])
  assert.deepStrictEqual(texts(shop({}), starting), [])
  assert.deepStrictEqual(texts({ waitingConsumers: [{ name: "mail", reason: "upgrade n3" }] }, starting), [
    "the consumer mail of shop waits for its start; upgrade n3"
  ])
  assert.deepStrictEqual(texts({}, starting), [
    "the consumer mail of shop waits for its start; the program of the leader n1 doesn't have it yet: finish the deployment"
  ])
  assert.deepStrictEqual(texts(shop({ isMissing: true, backlog: 0 })), [])
  assert.deepStrictEqual(texts(shop({ isMissing: true })), [
    "the consumer mail of shop has a backlog of 2 events, but the program of the leader n1 lacks it; "
    + "deploy a program that has it"
  ])
})

it("a limited token sees the backlogs of its machines, but no errors", () => {
  const failing = { failures: 5, error: "https://secret@example.org" }
  const status = { ...FakeNode.make("n1").status, ownMachines: [shop(failing), shop(failing, "bank")] }
  const rights = [{ kind: "machine", name: "shop", isPrefix: false, role: "read" }] as const
  assert.deepStrictEqual(visibleStatus(status, { name: "shop", rights }).ownMachines, [
    shop({ failures: 5, error: "a limited token can't see the cause" })
  ])
})
