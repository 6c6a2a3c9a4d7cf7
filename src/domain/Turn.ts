/**
 * A `Turn` collects the results of one call of `step` while the handlers run. It exists only during
 * that call, which finally converts it into one list of commands.
 */
import type { Command, Install, Send } from "./Command.ts"
import type { Entry } from "./Entry.ts"
import type { Message } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"

export interface Turn {
  readonly nowMs: number
  readonly commands: Array<Command>
  /**
   * Messages that promise durability. They leave once this step's write and all earlier writes are
   * durable.
   */
  readonly afterSync: Array<Send>
  /** The entries that this step appends to the log. At most one handler of a step appends. */
  appended: ReadonlyArray<Entry>
  /** The snapshot that this step installs in place of the applied state. */
  install: Install | undefined
}

export const make = (nowMs: number): Turn => ({ nowMs, commands: [], afterSync: [], appended: [], install: undefined })

/** Sends a message at once. Use it only if the message doesn't depend on a write being durable. */
export const send = (turn: Turn, to: NodeId, message: Message): void => {
  turn.commands.push({ _tag: "Send", to, message })
}

/** Sends a message that promises durability, such as a vote or an acknowledgement. */
export const sendAfterSync = (turn: Turn, to: NodeId, message: Message): void => {
  turn.afterSync.push({ _tag: "Send", to, message })
}
