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
