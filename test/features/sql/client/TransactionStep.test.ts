import { assert, describe, it } from "@effect/vitest"
import type { SnapshotReads } from "../../../../src/features/sql/client/SnapshotReads.ts"
import {
  type Event,
  initial,
  type Phase,
  type RequestKind,
  type State,
  step
} from "../../../../src/features/sql/client/TransactionStep.ts"
import { lockHoldMs, longHoldMs } from "../../../../src/features/sql/model/Limits.ts"
import type { Outcome } from "../../../../src/features/sql/model/Messages.ts"

/** The transitions only pass it on. */
const reads = {} as SnapshotReads
const turn = { term: 1, serial: 1 }
const next = { term: 1, serial: 2 }

const reading: Phase = { _tag: "Reading", reads }
const replaying: Phase = { _tag: "Replaying" }
const optimistic = { _tag: "Optimistic", turn, ran: 2 } as const
const holding = { _tag: "Holding", turn, ran: 2, isRepeatable: true } as const
const forgetful = { ...holding, isRepeatable: false }
const ended = { _tag: "Ended" } as const

const open = (kind: RequestKind, given: Partial<Extract<Outcome, { _tag: "Open" }>> = {}): Event => ({
  _tag: "Answered",
  kind,
  sent: 5,
  outcome: { _tag: "Open", turn: next, revision: 9, results: [], isWrite: false, isHeld: false, ...given }
})
const held = open("Final", { isHeld: true })
const again: Event = { _tag: "Answered", kind: "Final", sent: 5, outcome: { _tag: "Again" } }
const advanced = { turn: next, ran: 5 }
const start = initial(0, undefined)

describe("a transaction", () => {
  it.each<[string, Phase, Event, Phase]>([
    ["replays its reads at the writer", reading, { _tag: "LeftReaders" }, replaying],
    ["reads on after a release", reading, { _tag: "Released" }, reading],
    ["reads on after a refusal", replaying, { _tag: "Refused", reads }, reading],
    ["is optimistic while others don't wait", replaying, open("Final"), { ...optimistic, ...advanced }],
    ["counts no skipped statements", replaying, open("Final", { skipped: 2 }), { ...optimistic, turn: next, ran: 3 }],
    ["holds a turn from its first reply", replaying, held, { ...holding, ...advanced }],
    ["holds a turn from a later reply", optimistic, held, { ...holding, ...advanced }],
    ["replays after another write", optimistic, again, replaying],
    ["ends if it forgets steps while others don't wait", optimistic, { _tag: "Forgot" }, { ...ended, turn }],
    ["is optimistic when others stop waiting", holding, open("Final"), { ...optimistic, ...advanced }],
    ["replays after the loss of its turn", holding, again, replaying],
    ["replays after a release", holding, { _tag: "Released" }, replaying],
    ["begins again in the same turn", holding, { _tag: "Rewound" }, { ...holding, ran: 0 }],
    ["keeps its turn when it forgets steps", holding, { _tag: "Forgot" }, forgetful],
    ["with forgotten steps goes on in its turn", forgetful, held, { ...forgetful, ...advanced }],
    ["with forgotten steps ends when others stop waiting", forgetful, open("Final"), { ...ended, turn: next }],
    ["with forgotten steps ends at the loss of its turn", forgetful, again, ended],
    ["with forgotten steps ends at a release", forgetful, { _tag: "Released" }, ended],
    ["that has ended never replays", { ...ended, turn }, { _tag: "Released" }, ended],
    ["that has ended never reads", ended, { _tag: "Refused", reads }, ended]
  ])("%s", (_, phase, event, expected) => {
    assert.deepStrictEqual(step({ ...start, phase }, event).phase, expected)
  })

  const unconfirmed = { isUnconfirmed: true, revision: 1 }

  it.each<[string, Partial<State>, Event, Partial<State>]>([
    ["takes the revision of a read", {}, { _tag: "Read", revision: 4 }, { revision: 4 }],
    ["trusts neither rows nor revision of a tentative reply", { revision: 1 }, open("Tentative"), unconfirmed],
    ["is not confirmed by a part of a replay", unconfirmed, open("Partial"), { revision: 9 }],
    ["is confirmed by a final reply", unconfirmed, open("Final"), { isUnconfirmed: false, revision: 9 }],
    ["is not confirmed by the loss of its turn", unconfirmed, again, {}],
    ["asks for no confirmation after a commit", unconfirmed, { _tag: "Committing" }, { isUnconfirmed: false }],
    ["learns that it writes", {}, open("Final", { isWrite: true }), { isWrite: true, revision: 9 }],
    ["remains a write after a failed commit", { isWrite: true }, open("Commit"), {}],
    ["asks for a turn", {}, { _tag: "NeedsTurn" }, { holdMs: longHoldMs }],
    ["keeps a turn that it hasn't asked for", {}, held, { holdMs: longHoldMs, revision: 9 }],
    ["asks for the lock", { holdMs: longHoldMs }, { _tag: "NeedsLock" }, { holdMs: lockHoldMs }],
    ["never trades the lock for a turn", { holdMs: lockHoldMs }, { _tag: "NeedsTurn" }, {}]
  ])("%s", (_, given, event, changes) => {
    const before = { ...start, ...given }
    assert.deepStrictEqual({ ...step(before, event), phase: before.phase }, { ...before, ...changes })
  })
})
