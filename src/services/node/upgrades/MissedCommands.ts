/**
 * Finds commands in the leader's messages that this server's program can't read. That happens if a
 * release has removed a procedure or a field, and clients used it while this server was down.
 * Applying such a command would stop the server, so the core asks for the leader's snapshot instead
 * (`domain/UnreadableEntries.ts`).
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { AppendEntries } from "../../../domain/Message.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import { maySkip } from "../../../domain/UnreadableEntries.ts"
import { areSame } from "../../../support/Bytes.ts"
import { isWrapped } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as CommandLevels from "../../machine/compatibility/CommandLevels.ts"
import { between, covers } from "../../machine/encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../../machine/encoding/SchemaLayout.ts"
import { isFramed } from "../../machine/encoding/ValueCodec.ts"
import { commandsIn } from "../../machine/interface/EntryCommand.ts"
import { hostedBy, unappliedLayout } from "../../machine/interface/HostedMachines.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"

/**
 * Returns a function that recognizes unreadable commands, or `undefined` if none is needed, as when
 * this program can read every command of the schema that the log declares.
 */
const testOf = (hosted: Hosted, declared: SchemaLayout | undefined): ((bytes: Uint8Array) => boolean) | undefined => {
  const { levels, nodeHooks: { versions } = {} } = hosted.machine
  const version = versions?.running() ?? 1
  const format = versions?.formatOf(version)
  if (format === undefined || declared === undefined || covers(format.command, declared)) return undefined
  // Don't look for unreadable commands if this program wraps the machine's `apply`, or has changed
  // a type. The leader then keeps accepting commands that this server can't read. More of them
  // would follow any snapshot, so asking for a snapshot would not help.
  if (isWrapped(hosted) || between(declared, format.command, "command").misread !== undefined) return undefined
  return (bytes) => {
    const command = hosted.commandIn(bytes)
    if (command === undefined || versions?.running() !== version) return false
    const { content, level } = CommandLevels.read(command)
    if (level > (levels?.supported ?? 0) || !isFramed(content)) return false
    const again = format.reread(command)
    return again === undefined || !areSame(again, command)
  }
}

export interface MissedCommands extends NodePart {
  /** Returns the first entry of the message that this program can't read. */
  readonly findUnreadable: (message: AppendEntries) => LogIndex | undefined
}

/**
 * Builds the part that finds unreadable commands. Returns `undefined` if this program can read
 * every command, which is the usual case.
 */
export const make = ({ id, machine, run, state }: NodeBase): MissedCommands | undefined => {
  const declaredFor = ({ declarations }: Hosted): SchemaLayout | undefined =>
    declarations && (unappliedLayout(declarations, state()) ?? declarations.applied())
  const tests = hostedBy(machine).all.flatMap((hosted) => testOf(hosted, declaredFor(hosted)) ?? [])
  if (tests.length === 0) return undefined
  let reported: NodeState["skipping"]
  let uncommittedIndex = 0
  const warn = (index: number, consequence: string): void => {
    const text = `clients have used a part of a command that this program lacks, so ${consequence}`
    run(Effect.annotateLogs(Effect.logWarning(text), { node: id, index }))
  }
  const findUnreadable = ({ entries, leaderCommit }: AppendEntries): LogIndex | undefined => {
    const { commitIndex } = state()
    const index = entries.find((entry) =>
      entry.index > commitIndex &&
      commandsIn(entry).some(({ command }) => tests.some((isUnreadable) => isUnreadable(command)))
    )?.index
    if (index !== undefined && index > leaderCommit && index !== uncommittedIndex && maySkip(state())) {
      uncommittedIndex = index
      warn(
        index,
        "it waits until the other servers commit it. If they are no majority, start this server with its former program"
      )
    }
    return index
  }
  const observe = ({ skipping }: NodeState): void => {
    if (skipping === undefined || skipping === reported) return
    reported = skipping
    warn(skipping.unreadableIndex, "it takes the leader's snapshot")
  }
  return { findUnreadable, observe }
}
