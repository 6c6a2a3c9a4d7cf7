import { assert, describe, it } from "@effect/vitest"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import type { Recording } from "../../../src/testing/picture/Recording.ts"
import * as RunRecording from "../../../src/testing/picture/RunRecording.ts"
import * as KeyValueWorkload from "../../../src/testing/simulation/KeyValueWorkload.ts"
import { workloadOf } from "../../../src/testing/simulation/ReducerWorkload.ts"
import * as Run from "../../../src/testing/simulation/Run.ts"
import * as Swarm from "../../../src/testing/simulation/Swarm.ts"
import type { Workload } from "../../../src/testing/simulation/Workload.ts"
import { payments } from "../../simulation/payments.ts"

const record = (plan: Swarm.Plan, workload: Workload): readonly [Run.Report, Recording] => {
  const report = Run.run(plan, workload, { record: true })
  if (report.recorded === undefined) throw new Error("the run was not recorded")
  const { calls, recorder } = report.recorded
  return [report, RunRecording.make(recorder, { title: "a run", violation: report.violation, replay: null, calls })]
}

/** Returns the values of a server after an event, as the page computes them. */
const stateAfter = ({ events }: Recording, last: number): Record<string, unknown> => {
  const state: Record<string, unknown> = {}
  for (const { changes, node } of events.slice(0, last + 1)) {
    if (node !== events[last]?.node) continue
    for (const [path, value] of Object.entries(changes)) {
      if (value === null) delete state[path]
      else state[path] = value
    }
  }
  return state
}

describe("a recorded run", () => {
  it("shows commands with idempotency keys, and the entries that age the keys", { tags: "slow" }, () => {
    const [report, recording] = record(Swarm.plan(1, { size: 1, faultyMs: 1500, kinds: [], operator: false }), payments)
    assert.isUndefined(report.violation)
    assert.match(JSON.stringify(recording), /term \d+: [^}]*Pay[^}]*order/)
    assert.include(JSON.stringify(recording), "keysAgeByMs")
  })

  it("is the same as without a recorder", () => {
    const plan = Swarm.plan(2, { faultyMs: 1500 })
    const [recorded] = record(plan, KeyValueWorkload.workload)
    const plain = Run.run(plan, KeyValueWorkload.workload)
    assert.deepStrictEqual(recorded.counts, plain.counts)
    assert.strictEqual(recorded.history, plain.history)
    assert.isUndefined(plain.recorded)
  })

  it("has every message with its sender and its receipt, and all changes give the state of each server", () => {
    const plan = Swarm.plan(3, { faultyMs: 1500 })
    const [{ recorded }, recording] = record(plan, KeyValueWorkload.workload)
    const { events, faults, messages } = recording
    const votes = messages.filter(({ fate, kind }) => kind === "RequestVoteResponse" && fate === "Delivered")
    assert.isNotEmpty(votes)
    for (const { from, receivedBy, sentBy, to } of votes) {
      assert.strictEqual(events[sentBy ?? -1]?.node, from)
      if (receivedBy !== null) assert.strictEqual(events[receivedBy]?.node, to)
    }
    assert.deepStrictEqual(events.map(({ atMs }) => atMs), events.map(({ atMs }) => atMs).toSorted((a, b) => a - b))
    assert.isNotEmpty(faults)
    const steps = recorded?.recorder.list.flatMap(({ happening }) =>
      happening._tag === "Step" ? [happening.observed] : []
    )
    for (const [node, id] of recording.nodes.entries()) {
      const state = stateAfter(recording, events.findLastIndex((event) => event.node === node))
      const last = steps?.findLast(({ after }) => after.id === id)?.after
      if (last === undefined || state["role"] === "Down") continue
      assert.deepInclude(state, { term: last.term, commitIndex: last.commitIndex, lastIndex: last.log.lastIndex })
      assert.isUndefined(state[`log.${last.log.lastIndex + 1}`])
      if (last.log.lastIndex > last.log.prev.index) assert.isString(state[`log.${last.log.lastIndex}`])
    }
  })

  it("shows the server whose state machine computes something else, and how the command got there", () => {
    let builds = 0
    const counter = () =>
      StateMachine.make({
        command: Schema.Struct({ add: Schema.Int }),
        result: Schema.Int,
        query: Schema.Void,
        answer: Schema.Int,
        state: Schema.Struct({ total: Schema.Int }),
        initial: { total: 0 },
        // The bug: what the function returns depends on how often it was called.
        apply: ({ total }, { add }) => {
          const sum = total + add + (++builds % 5 === 0 ? 1000 : 0)
          return { state: { total: sum }, result: sum }
        },
        respond: ({ total }) => total
      })
    // Servers with the same function would fail its audit first.
    const Counter = { ...counter(), layer: Layer.suspend(() => counter().layer) }
    const workload = workloadOf(Counter, { command: () => ({ add: 1 }), query: () => undefined })
    const [, { calls, events, messages, violation }] = record(Swarm.plan(1, { size: 3, keep: [] }), workload)
    assert.strictEqual(violation?.property, "every server gets the same result from an entry")
    assert.match(
      violation?.detail ?? "",
      /entry \d+ has the result \d+ on n\d, and \d+ on n\d, which applied it first/
    )
    const wrong = events[violation?.event ?? -1]
    assert.deepStrictEqual(wrong?.marks, ["Apply", "Violation"])
    assert.match(wrong?.text ?? "", /^applies entr(?:y|ies) .*\{"add":1\}/)
    const totals = events.flatMap(({ changes }) => changes["machine.total"] ?? [])
    assert.isTrue(totals.some((total) => Number(total) >= 1000))
    assert.isTrue(totals.some((total) => Number(total) < 1000))
    assert.isTrue(calls.some(({ fromMs, text }) => text === `{"add":1}` && fromMs <= (violation?.atMs ?? 0)))
    assert.isTrue(
      messages.some(({ kind, receivedBy, text }) =>
        kind === "AppendEntries" && text.includes("+1") && receivedBy !== null &&
        events[receivedBy]?.node === wrong?.node
      )
    )
  })

  it("shows the command whose answer is wrong, if that is only found after the run", () => {
    let calls = 0
    const Numbers = StateMachine.make({
      command: Schema.Void,
      result: Schema.Int,
      query: Schema.Void,
      answer: Schema.Int,
      state: Schema.Int,
      initial: 0,
      // The bug: a number from outside of the state. A single server contradicts no other one.
      apply: () => ({ state: ++calls, result: calls }),
      respond: (last) => last
    })
    const workload = workloadOf(Numbers, { command: () => undefined, query: () => undefined })
    const [, { endMs, events, violation }] = record(Swarm.plan(1, { size: 1, keep: [], faultyMs: 500 }), workload)
    const [, entry = ""] = /as entry (\d+) it gives/.exec(violation?.detail ?? "") ?? []
    const wrong = events[violation?.event ?? -1]
    assert.include(wrong?.text, entry)
    assert.deepStrictEqual(wrong?.marks, ["Apply", "Violation"])
    assert.isBelow(violation?.atMs ?? endMs, endMs)
  })
})
