import { assert, it } from "@effect/vitest"
import { Configuration, Step } from "titan-raft"

const options = { id: "n1", configuration: Configuration.ofVoters(["n1", "n2", "n3"]), seed: 1 }

it("servers that start from Step.initial elect a leader and commit its first entry", () => {
  const states = new Map(["n1", "n2", "n3"].map((id, seed) => [id, Step.initial({ ...options, id, seed })]))
  const events: Array<readonly [string, Step.Event]> = [["n1", { _tag: "Ticked" }]]
  for (const [id, event] of events) {
    const { commands, state } = Step.step(states.get(id) ?? assert.fail(id), event, 300)
    states.set(id, state)
    for (
      const sent of commands.flatMap<Step.Command>((command) => command._tag === "Persist" ? command.then : [command])
    ) {
      if (sent._tag === "Send") events.push([sent.to, { _tag: "Received", from: id, message: sent.message }])
    }
  }
  assert.strictEqual(states.get("n1")?.role._tag, "Leader")
  assert.include(states.get("n1"), { term: 1, commitIndex: 1 })
})

it("the first deadline follows from the seed, the settings and the time", () => {
  const settings = { electionTimeoutMsMin: 1000, electionTimeoutMsMax: 2000 }
  const deadlineOf = (seed: number) => Step.nextDeadlineMs(Step.initial({ ...options, settings, seed, nowMs: 5000 }))
  assert.closeTo(deadlineOf(1), 6500, 500)
  assert.strictEqual(deadlineOf(1), deadlineOf(1))
  assert.notStrictEqual(deadlineOf(1), deadlineOf(2))
})

it("invalid settings and configurations are refused", () => {
  assert.throws(() => Step.initial({ ...options, settings: { electionTimeoutMsMin: -1 } }), /electionTimeoutMsMin/)
  assert.throws(() => Step.initial({ ...options, configuration: Configuration.ofVoters(["a", "a"]) }), /named twice/)
})

const noop = (index: number, term = 2): Step.Entry => ({ index, term, payload: { _tag: "Noop" } })
const hardState = { term: 2, votedFor: "n2" }

it("a restarted server keeps its vote and its log, and counts nothing as committed", () => {
  const state = Step.restart({ ...options, hardState, entries: [noop(1), noop(2)] })
  assert.include(state, { ...hardState, commitIndex: 0 })
  assert.deepEqual(Step.entries(state, { from: 2, to: 2 }), [noop(2)])
  assert.throws(() => Step.entries(state, { from: 2, to: 3 }), /has the entries 1 to 2, not 2 to 3/)
})

it("a server restarts from its snapshot, with the snapshot's members", () => {
  const snapshot = { last: { index: 5, term: 1 }, configuration: Configuration.ofVoters(["n1", "n4"]), sizeBytes: 9 }
  const state = Step.restart({ ...options, hardState, snapshot, entries: [noop(6)] })
  assert.include(state, { commitIndex: 5, lastApplied: 5 })
  assert.deepEqual(state.configuration.latest.voters, ["n1", "n4"])
  assert.throws(() => Step.entries(state, { from: 5, to: 6 }), /has the entries 6 to 6/)
})

it("a restart refuses a log with a gap, a repeated entry, or a term that was not stored", () => {
  const restart = (...entries: Array<Step.Entry>) => () => Step.restart({ ...options, hardState, entries })
  assert.throws(restart(noop(2)), /entry 2 of term 2 can't follow entry 0/)
  assert.throws(restart(noop(1, 1), noop(1)), /can't follow entry 1/)
  assert.throws(restart(noop(1), noop(2, 1)), /can't follow entry 1/)
  assert.throws(restart(noop(1, 3)), /Store every hardState/)
})

it("a restart reads null as no vote, and refuses bytes that were converted to JSON", () => {
  const stored = JSON.parse(JSON.stringify({
    hardState: { term: 2, votedFor: null },
    entries: [{ ...noop(1), payload: { _tag: "Command", bytes: Uint8Array.of(1) } }]
  }))
  assert.isUndefined(Step.restart({ ...options, ...stored, entries: [] }).votedFor)
  assert.throws(() => Step.restart({ ...options, ...stored }), /entry 1 are no Uint8Array/)
})
