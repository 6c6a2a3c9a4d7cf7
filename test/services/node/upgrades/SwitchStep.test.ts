import { assert, describe, it } from "@effect/vitest"
import * as SwitchStep from "../../../../src/services/node/upgrades/SwitchStep.ts"

const { idle, onAnswer, onDrained, onTurn, retryMs } = SwitchStep

const facts: SwitchStep.Facts = {
  nowMs: 0,
  isPossible: true,
  leader: "n1",
  voters: ["n1", "n2"],
  members: ["n1", "n2"],
  lacking: [],
  lastIndex: 5,
  bytes: 0
}

const answered = (phase: SwitchStep.Phase, answer: SwitchStep.Answer, beganMs = 0): SwitchStep.Phase =>
  onTurn(facts.members.reduce((next, id) => onAnswer(next, id, beganMs, answer), phase), facts)

const converted: SwitchStep.Answer = { _tag: "Converted", hash: "a" }
const trying = onDrained(answered(onTurn(idle, facts), { _tag: "Ready" }), 7)

it("switches only after all members have converted the state of this trial", () => {
  assert.strictEqual(answered(trying, converted)._tag, "Switching")
  assert.strictEqual(onTurn(onAnswer(trying, "n1", 0, converted), facts)._tag, "Trying")
  assert.strictEqual(answered(trying, converted, -1)._tag, "Trying")
  assert.strictEqual(answered(trying, { _tag: "Ready" })._tag, "Trying")
})

it("releases the commands if a member is lost or added", () => {
  assert.strictEqual(onTurn(trying, { ...facts, isPossible: false }), idle)
  assert.strictEqual(onTurn(answered(trying, converted), { ...facts, members: ["n1", "n2", "n3"] }), idle)
})

describe("with a function state", () => {
  const three = { ...facts, voters: ["n1", "n2", "n3"], members: ["n1", "n2", "n3"] }
  const heaps = { n1: 100, n2: 300, n3: 200 }
  const prepared = (phase: SwitchStep.Phase, nowMs: number): SwitchStep.Phase =>
    onTurn(
      Object.entries(heaps).reduce(
        (next, [id, heapBytes]) => onAnswer(next, id, nowMs, { _tag: "Ready", heapBytes }),
        phase
      ),
      { ...three, nowMs }
    )
  const rehearsing = prepared(onTurn(idle, three), 0)
  const awaitedIn = (phase: SwitchStep.Phase) => SwitchStep.isTrial(phase) ? SwitchStep.unanswered(phase) : []

  it("lets the follower with the smallest heap convert alone first, while commands go on", () => {
    assert.deepStrictEqual([rehearsing._tag, awaitedIn(rehearsing)], ["Rehearsing", ["n3"]])
    assert.isFalse(SwitchStep.holdsCommands(rehearsing))
  })

  it("then has all members convert at once, in a trial with a time limit of its own", () => {
    const again = onTurn(onAnswer(rehearsing, "n3", 0, converted), { ...three, nowMs: 9000 })
    const all = onAnswer(onDrained(prepared(again, 9000), 7), "n3", 0, converted)
    assert.deepStrictEqual([all._tag, awaitedIn(all)], ["Trying", three.members])
    assert.strictEqual(onTurn(all, { ...three, nowMs: 18_999 }), all)
  })

  it("asks no further member if that follower fails, is lost or needs longer", () => {
    const failed = onTurn(onAnswer(rehearsing, "n3", 0, { _tag: "Failed", problem: "it threw" }), three)
    assert.deepInclude(failed, { _tag: "Failed", problem: "on n3, it threw" })
    assert.strictEqual(onTurn(rehearsing, { ...three, isPossible: false, lacking: ["n3"] })._tag, "Failed")
    assert.strictEqual(onTurn(rehearsing, { ...three, isPossible: false, lacking: ["n2"] }), idle)
    assert.deepInclude(onTurn(rehearsing, { ...three, nowMs: 10_000 }), { _tag: "Failed", patienceMs: 20_000 })
  })

  it("doesn't let one of two voters rehearse, because the leader would lose its quorum", () => {
    const after = (given: SwitchStep.Facts): SwitchStep.Phase =>
      onTurn(
        given.members.reduce(
          (next, id) => onAnswer(next, id, 0, { _tag: "Ready", heapBytes: 100 }),
          onTurn(idle, given)
        ),
        given
      )
    assert.strictEqual(after(facts)._tag, "Draining")
    assert.deepStrictEqual(awaitedIn(after({ ...three, voters: facts.voters })), ["n3"])
  })

  it("has no rehearsal on a single server", () => {
    const alone = { ...facts, members: ["n1"] }
    const ready = onAnswer(onTurn(idle, alone), "n1", 0, { _tag: "Ready", heapBytes: 100 })
    assert.strictEqual(onTurn(ready, alone)._tag, "Draining")
  })

  it("holds no command if a member refuses to prepare", () => {
    const refused = onAnswer(onTurn(idle, facts), "n2", 0, { _tag: "Failed", problem: "it ended" })
    const failed = onTurn(onAnswer(refused, "n1", 0, { _tag: "Ready" }), facts)
    assert.deepInclude(failed, { _tag: "Failed", problem: "on n2, it ended" })
  })
})

it("repeats a failed conversion rarely, but at once after a restart", () => {
  const failed = answered(trying, { _tag: "Failed", problem: "it threw" })
  assert.strictEqual(onTurn(failed, { ...facts, nowMs: retryMs - 1 })._tag, "Failed")
  assert.strictEqual(onTurn(failed, { ...facts, nowMs: retryMs })._tag, "Preparing")
  assert.strictEqual(onTurn(onTurn(failed, { ...facts, isPossible: false }), facts)._tag, "Preparing")
})

it("gives a slow conversion twice the time at its next attempt", () => {
  const failed = onTurn(onAnswer(trying, "n1", 0, converted), { ...facts, nowMs: 10_000 })
  assert.deepInclude(failed, {
    _tag: "Failed",
    problem: "n2 did not finish the conversion within 10 s, so the next attempt gets twice as long"
  })
  assert.deepInclude(onTurn(failed, { ...facts, nowMs: 40_000 }), { _tag: "Preparing", patienceMs: 20_000 })
})

it("gives a conversion that has blocked the leader twice the time that it took", () => {
  const failed = onTurn(trying, { ...facts, nowMs: 100_000 })
  assert.deepInclude(onTurn(failed, { ...facts, nowMs: 400_000 }), { _tag: "Preparing", patienceMs: 200_000 })
})

it("repeats a conversion that has exceeded the longest limit only after a restart", () => {
  const failed = onTurn(trying, { ...facts, nowMs: 600_000 })
  const later = { ...facts, nowMs: 86_400_000 }
  assert.strictEqual(onTurn(failed, later), failed)
  assert.isFalse(SwitchStep.retriesSoon(failed, later.nowMs))
  assert.strictEqual(onTurn(onTurn(failed, { ...later, isPossible: false }), later)._tag, "Preparing")
})

it("counts a failure as passing if time was short, or a member has restarted since", () => {
  const failed = answered(trying, { _tag: "Failed", problem: "it threw" })
  const restarted = onTurn(failed, { ...facts, isPossible: false })
  const late = [trying, onTurn(idle, facts)].map((trial) => onTurn(trial, { ...facts, nowMs: 10_000 }))
  const passing = [failed, restarted, ...late].map((phase) => SwitchStep.retriesSoon(phase, 10_000))
  assert.deepStrictEqual(passing, [false, true, true, true])
})
