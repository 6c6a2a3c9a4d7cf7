/** Tests the checks of rule M8 with the steps of a real join, of which each test falsifies some. */
import { assert, beforeAll, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import { isJoinAsk } from "../../../src/domain/Joining.ts"
import type { Message } from "../../../src/domain/Message.ts"
import { JoinRules } from "../../../src/testing/rules/JoinRules.ts"
import type { Observed } from "../../../src/testing/rules/Observed.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { propertyOf } from "../violations.ts"

const steps: Array<Observed> = []

beforeAll(() =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* cluster.client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Learner" }])
    yield* Effect.sleep("1 second")
  }).pipe(
    Effect.provide(TestCluster.layer({ spares: 1, observe: (step) => void steps.push(step) })),
    Effect.provideService(References.MinimumLogLevel, "None"),
    Effect.runPromise
  )
)

const problemOf = (given: ReadonlyArray<Observed>, committed = 0): string => {
  const rules = new JoinRules({ committed: Array.from({ length: committed }) })
  rules.sawStart(steps.find(({ before }) => before.id === "n4")?.before ?? assert.fail("n4 took no step"))
  return propertyOf(() => given.forEach((step) => rules.saw(step)))
}

const without = (isLost: (message: Message) => boolean): ReadonlyArray<Observed> =>
  steps.filter(({ event }) => event._tag !== "Received" || !isLost(event.message))

it("a real join breaks nothing", () => {
  assert.strictEqual(problemOf(steps), "nothing")
})

it.each<Message>([
  { _tag: "RequestVoteResponse", term: 1, voteGranted: true },
  { _tag: "RequestPreVoteResponse", term: 1, voteGranted: true },
  { _tag: "RequestPreVote", term: 1, last: { term: 0, index: 0 } },
  { _tag: "AppendEntriesResponse", term: 1, round: 0, result: { _tag: "Matched", matchIndex: 0 } },
  { _tag: "AppendEntriesResponse", term: 1, round: 1, result: { _tag: "NeedsSnapshot", prevIndex: 0 } }
])("a joiner may not send this $_tag", (message) => {
  const first = steps.find(({ before }) => before.id === "n4") ?? assert.fail("n4 took no step")
  assert.include(problemOf([{ ...first, commands: [{ _tag: "Send", to: "n1", message }] }]), "neither votes")
})

it("a first snapshot must cover the entries that were committed at the joiner's start", () => {
  assert.include(problemOf(steps, 100), "all that was committed at its start")
})

it("a first snapshot needs the leader's answer", () => {
  const unanswered = without((message) => message._tag === "RequestReadIndexResponse" && isJoinAsk(message.ask))
  assert.include(problemOf(unanswered), "reaches the index")
})

it("the leader's answer must name an entry that is newer than the request", () => {
  const isRequest = (message: Message) => message._tag === "RequestReadIndex" && isJoinAsk(message.ask)
  const first = steps.find(({ event }) => event._tag === "Received" && isRequest(event.message))
  assert.include(problemOf(steps.filter((step) => step !== first)), "newer than its request")
})
