/** Tests the checks of the changes that a leader with `keepVoters` makes by itself. */
import { assert, it } from "@effect/vitest"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as ConfigurationChanges from "../../../src/domain/ConfigurationChanges.ts"
import type { Event } from "../../../src/domain/Event.ts"
import { becomeLeader } from "../../../src/domain/RoleChange.ts"
import * as Turn from "../../../src/domain/Turn.ts"
import { AutomaticChanges } from "../../../src/testing/rules/AutomaticChanges.ts"
import { node, received } from "../../domain/Given.ts"
import { propertyOf } from "../violations.ts"

const replaceAfterMs = 10_000

const last = Configuration.make({ voters: ["n1", "n2", "n3"], learners: ["spare", "replica"], joining: ["spare"] })

const answer = { _tag: "AppendEntriesResponse", term: 1, round: 0, result: { _tag: "Matched", matchIndex: 1 } } as const

/** Returns what is wrong if `n1` makes the changes after `replaceAfterMs`. It hears only `n2`. */
const problemOf = (changes: Record<string, "Promote" | "Remove" | "Demote">, keepVoters = 3): string => {
  const settings = keepVoters === 0 ? {} : { keepVoters, replaceAfterMs }
  const leader = becomeLeader(node({ term: 1, configuration: last, settings }), Turn.make(0))
  const at = (nowMs: number, event: Event = { _tag: "Ticked" }) => ({
    before: leader,
    after: leader,
    event,
    commands: [],
    nowMs
  })
  const rules = new AutomaticChanges()
  rules.saw(at(0))
  rules.saw(at(1, received("n2", answer)))
  const next = ConfigurationChanges.after(last, Object.entries(changes).map(([id, _tag]) => ({ _tag, id })))
  return typeof next === "string" ? assert.fail(next) : propertyOf(() => rules.check(at(replaceAfterMs), last, next))
}

it("a leader may replace a silent voter, remove a silent learner, and promote up to the number", () => {
  assert.strictEqual(problemOf({ spare: "Promote", n3: "Remove" }), "nothing")
  assert.strictEqual(problemOf({ replica: "Remove" }), "nothing")
  assert.strictEqual(problemOf({ spare: "Promote" }, 4), "nothing")
  assert.strictEqual(problemOf({ spare: "Promote" }, 0), "nothing")
})

it.each(
  [
    [{ n3: "Remove" }, "fewer voters"],
    [{ spare: "Promote" }, "beyond keepVoters"],
    [{ replica: "Promote", n3: "Remove" }, "only a learner that is to become a voter"],
    [{ spare: "Promote", n2: "Remove" }, "silent for replaceAfterMs"],
    [{ spare: "Promote", n3: "Demote" }, "one member"],
    [{ spare: "Remove", replica: "Remove" }, "one member"]
  ] as const
)("a leader may not make the changes %j", (changes, property) => {
  assert.include(problemOf(changes), property)
})

it("a leader without keepVoters removes no member", () => {
  assert.include(problemOf({ replica: "Remove" }, 0), "one member")
})
