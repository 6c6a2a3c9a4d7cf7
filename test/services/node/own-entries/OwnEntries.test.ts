import { assert, describe, it } from "@effect/vitest"
import type { Proposal } from "../../../../src/domain/Event.ts"
import type { NodeState } from "../../../../src/domain/NodeState.ts"
import { step } from "../../../../src/domain/Step.ts"
import { OwnEntries, retryMs, type Source } from "../../../../src/services/node/own-entries/OwnEntries.ts"
import { leading } from "../../../domain/Changes.ts"
import { node } from "../../../domain/Given.ts"

const applied = (state: NodeState): NodeState => ({ ...state, lastApplied: state.log.lastIndex })
const leader = () => applied(leading().state("n1"))
const command: Proposal = { requestId: 7, bytes: Uint8Array.of(9), sequenced: undefined }

const asking: Source = {
  needsBatch: () => true,
  entriesDue: (_state, _commands, hasAsked) => hasAsked ? [{ bytes: Uint8Array.of(1) }] : []
}

const propose = (own: OwnEntries, before: NodeState, commands: Array<Proposal> = []) => {
  const batch = own.batchOf(before, commands)
  if (batch === "TooEarly") return assert.fail(batch)
  const { state } = step(before, { _tag: "Propose", proposals: batch.proposals }, 0)
  own.onProposed(batch, state)
  return { state, proposed: batch.proposals.map(({ bytes }) => bytes[0]) }
}

const twoSources = () => {
  const appended: Array<number> = []
  const source = (n: number): Source => ({
    entriesDue: () => [{ bytes: Uint8Array.of(n) }],
    onAppended: () => appended.push(n)
  })
  return { appended, own: new OwnEntries([source(1), source(2)], () => {}) }
}

describe("a leader's own entries", () => {
  it("precede the commands in the order of their sources, and a follower has none", () => {
    const { appended, own } = twoSources()
    assert.deepStrictEqual(propose(own, leader(), [command]).proposed, [1, 2, 9])
    assert.deepStrictEqual(propose(own, node(), [command]).proposed, [9])
    assert.deepStrictEqual(appended, [1, 2])
  })

  it("count as appended only if the log has taken them", () => {
    const { appended, own } = twoSources()
    const state = leader()
    propose(own, { ...state, settings: { ...state.settings, uncommittedBytesMax: 1 } })
    assert.deepStrictEqual(appended, [1])
  })

  it("get another batch after a pause, or as soon as the previous one is applied", () => {
    let batches = 0
    const own = new OwnEntries([asking], () => batches++)
    const after = (state: NodeState, nowMs: number): number => {
      own.observe(state, nowMs)
      return batches
    }
    assert.deepStrictEqual([0, retryMs - 1, retryMs].map((nowMs) => after(leader(), nowMs)), [1, 1, 2])
    const { proposed, state } = propose(own, leader())
    assert.deepStrictEqual([proposed, propose(own, state).proposed], [[1], []])
    assert.deepStrictEqual([after(state, retryMs), after(applied(state), retryMs)], [2, 3])
  })

  it("need no pause after a batch for which nothing was due any more", () => {
    let batches = 0
    const own = new OwnEntries([{ ...asking, entriesDue: () => [] }], () => batches++)
    own.observe(leader(), 0)
    own.observe(propose(own, leader()).state, 0)
    assert.strictEqual(batches, 2)
  })

  it("are dropped if they were due in an earlier term", () => {
    const own = new OwnEntries([asking], () => {})
    const state = leader()
    own.observe(state, 0)
    assert.deepStrictEqual(propose(own, { ...state, term: state.term + 1 }).proposed, [])
  })
})
