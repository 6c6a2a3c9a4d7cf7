/**
 * The messages with which a leader has all members try converting a machine's state to its next
 * version, before it switches to that version (`SwitchStep.ts`).
 */
import * as Schema from "effect/Schema"
import * as PeerNotes from "../cluster/PeerNotes.ts"

const trial = { machine: Schema.String, term: Schema.Int, beganMs: Schema.Finite }

const Question = Schema.TaggedStruct("Question", {
  ...trial,
  /** Only a member that has answered with `heapBytes` gets "Rehearse". */
  step: Schema.Literals(["Prepare", "Rehearse", "Try", "End"]),
  /** The version to which the machine switches. */
  version: Schema.Int,
  /** A member answers once it has applied this entry. */
  index: Schema.Int,
  patienceMs: Schema.Int
})
export type Question = typeof Question.Type

const Answered = Schema.TaggedStruct("Answered", {
  ...trial,
  answer: Schema.TaggedUnion({
    Ready: { heapBytes: Schema.optionalKey(Schema.Finite) },
    Converted: { hash: Schema.String },
    Failed: { problem: Schema.String }
  })
})

export type TrialNote = Question | typeof Answered.Type

export const topic: PeerNotes.Topic<TrialNote> = PeerNotes.topic("switch", Schema.Union([Question, Answered]))
