/**
 * Functions that break a core on purpose.
 */
import type { Command, Send, Write } from "../../src/domain/Command.ts"
import type { Event } from "../../src/domain/Event.ts"
import type { Message } from "../../src/domain/Message.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import { step, type Stepped } from "../../src/domain/Step.ts"
import type { Options } from "./Search.ts"

/** A core that replaces the real one. */
export type Core = Pick<Options, "step" | "start">

/** Changes the outcome of each step. */
export const after = (change: (before: NodeState, event: Event, stepped: Stepped) => Stepped): Core => ({
  step: (before, event, nowMs) => change(before, event, step(before, event, nowMs))
})

/** Changes each message before it arrives. */
export const changingMessages = (change: (before: NodeState, message: Message) => Message): Core => ({
  step: (before, event, nowMs) =>
    step(
      before,
      event._tag === "Received" ? { ...event, message: change(before, event.message) } : event,
      nowMs
    )
})

/** Sends the messages that `isEarly` selects before the write that they depend on. */
export const sendingEarly = (isEarly: (send: Send, write: Write) => boolean): Core =>
  after((_, __, { commands, state }) => ({
    state,
    commands: commands.flatMap((command): ReadonlyArray<Command> => {
      if (command._tag !== "Persist") return [command]
      const { then, write } = command
      return [
        ...then.filter((send) => isEarly(send, write)),
        { _tag: "Persist", write, then: then.filter((send) => !isEarly(send, write)) }
      ]
    })
  }))

/** Raises the commit index, with everything that follows from it. */
export const committing = ({ commands, state }: Stepped, commitIndex: number): Stepped => {
  if (commitIndex <= state.commitIndex) return { commands, state }
  const from = commands.find((command) => command._tag === "Apply")?.from ?? state.commitIndex + 1
  return {
    state: { ...state, commitIndex },
    commands: [...commands.filter((command) => command._tag !== "Apply"), { _tag: "Apply", from, to: commitIndex }]
  }
}

/**
 * Steps from a state that `tell` has changed for this step. `restore` reverts the change
 * afterwards.
 */
export const told = (
  tell: (before: NodeState, event: Event) => NodeState | undefined,
  restore: (after: NodeState, before: NodeState, toldState: NodeState) => NodeState
): Core => ({
  step: (before, event, nowMs) => {
    const lied = tell(before, event)
    if (lied === undefined) return step(before, event, nowMs)
    const { commands, state } = step(lied, event, nowMs)
    return { state: restore(state, before, lied), commands }
  }
})
