/**
 * Lets a server whose program lacks a part of the commands catch up by a snapshot.
 *
 * The leader refuses such commands once it knows this program, but may have taken some while the
 * server was away. The server would stop at them. So it drops their messages, as a network may.
 */
import * as Effect from "effect/Effect"
import type { AppendEntries } from "../../../domain/Message.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isWrapped } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as CommandLevels from "../../machine/compatibility/CommandLevels.ts"
import type { Schemas } from "../../machine/compatibility/StartupCheck.ts"
import { between, covers } from "../../machine/encoding/SchemaChanges.ts"
import type { SchemaLayout } from "../../machine/encoding/SchemaLayout.ts"
import { areSame, commandIn } from "../../machine/encoding/SchemaNotes.ts"
import { isFramed } from "../../machine/encoding/ValueCodec.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import type { Hosted } from "../../machine/interface/NodeHooks.ts"
import type { NodeBase } from "../NodePart.ts"

/** A leader of Titan 0.5 goes on taking such commands. `CommandGuard.ts` then stops the server. */
const snapshotsMax = 3

/** Returns a test for unreadable commands, if the program lacks a part of the declared layout. */
const testOf = (hosted: Hosted, declared: SchemaLayout | undefined): ((bytes: Uint8Array) => boolean) | undefined => {
  const { levels, nodeHooks: { versions } = {} } = hosted.machine
  const version = versions?.running() ?? 1
  const format = versions?.formatOf(version)
  if (format === undefined || declared === undefined || covers(format.command, declared)) return undefined
  // No leader holds back commands for these programs, so a snapshot would not help.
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

/** Returns true if the node must drop the message. */
export type Skips = (from: NodeId, message: AppendEntries) => boolean

/** Returns `undefined` for the usual program, which reads every command. */
export const make = ({ id, machine, run, state, transport }: NodeBase, { guard }: Schemas): Skips | undefined => {
  const declaredFor = (hosted: Hosted): SchemaLayout | undefined => (hosted.name === "" ? guard : hosted)?.declared
  const tests = hostedBy(machine).all.flatMap((hosted) => testOf(hosted, declaredFor(hosted)) ?? [])
  if (tests.length === 0) return undefined
  let snapshots = 0
  let wantedIndex = 0
  return (from, { entries, leaderCommit, term }) => {
    const { commitIndex, term: ownTerm } = state()
    const isWaiting = wantedIndex > commitIndex
    if (term < ownTerm || (!isWaiting && snapshots === snapshotsMax)) return false
    const unreadable = entries.find((entry) => {
      const command = entry.index > commitIndex ? commandIn(entry) : undefined
      return command !== undefined && tests.some((isUnreadable) => isUnreadable(command))
    })
    if (unreadable === undefined) return false
    // The leader sends the entry again, until the others commit it or a new leader replaces it.
    if (term > ownTerm || unreadable.index > leaderCommit) return true
    if (!isWaiting) {
      snapshots++
      wantedIndex = leaderCommit
      const text = "clients have used a part of a command that this program lacks, so it takes the leader's snapshot"
      run(Effect.annotateLogs(Effect.logWarning(text), { node: id, index: unreadable.index }))
    }
    const result = { _tag: "NeedsSnapshot", prevIndex: wantedIndex } as const
    // Round 0 confirms no read and no lease.
    run(transport.send(from, { _tag: "AppendEntriesResponse", term, round: 0, result }))
    return true
  }
}
