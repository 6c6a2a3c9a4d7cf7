/**
 * Lets a server whose program lacks a part of the commands catch up by a snapshot.
 *
 * The leader refuses such commands once it knows this program, but may have taken some while the
 * server was away. The server would stop at them. So it drops their messages, as a network may.
 */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Log from "../../../domain/Log.ts"
import type { AppendEntries } from "../../../domain/Message.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import { isWrapped } from "../../machine/compatibility/AnnouncedLayouts.ts"
import * as CommandLevels from "../../machine/compatibility/CommandLevels.ts"
import type { Schemas } from "../../machine/compatibility/StartupCheck.ts"
import { decodeOpening, isOpening, type Opening } from "../../machine/encoding/NamedRequests.ts"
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

/** Returns each machine's last opening in the part of the log that is not applied yet. */
const unappliedOpenings = ({ lastApplied, log }: NodeState): ReadonlyMap<string, Opening> => {
  const openings = new Map<string, Opening>()
  for (let index = Math.max(lastApplied, log.prev.index) + 1; index <= log.lastIndex; index++) {
    const entry = Log.entryAt(log, index)
    const command = entry && commandIn(entry)
    if (command === undefined || !isOpening(command)) continue
    const opening = Result.getOrUndefined(Result.try(() => decodeOpening(command)))
    if (opening !== undefined) openings.set(opening.name, opening)
  }
  return openings
}

/** Returns true if the node must drop the message. */
export type Skips = (from: NodeId, message: AppendEntries) => boolean

/** Returns `undefined` for the usual program, which reads every command. */
export const make = ({ id, machine, run, state, transport }: NodeBase, { guard }: Schemas): Skips | undefined => {
  const openings = machine.machines && unappliedOpenings(state())
  const declaredFor = ({ declared, machine: { nodeHooks }, name }: Hosted): SchemaLayout | undefined => {
    if (name === "") return guard?.declared
    const { command = declared, version = 1 } = openings?.get(name) ?? {}
    return version === nodeHooks?.versions?.running() ? command : declared
  }
  const tests = hostedBy(machine).all.flatMap((hosted) => testOf(hosted, declaredFor(hosted)) ?? [])
  if (tests.length === 0) return undefined
  let snapshots = 0
  let wantedIndex = 0
  let uncommittedIndex = 0
  const warn = (index: number, consequence: string): void => {
    const text = `clients have used a part of a command that this program lacks, so ${consequence}`
    run(Effect.annotateLogs(Effect.logWarning(text), { node: id, index }))
  }
  return (from, { entries, leaderCommit, term }) => {
    const { commitIndex, term: ownTerm } = state()
    const isWaiting = wantedIndex > commitIndex
    if (term < ownTerm || (!isWaiting && snapshots === snapshotsMax)) return false
    const unreadable = entries.find((entry) => {
      const command = entry.index > commitIndex ? commandIn(entry) : undefined
      return command !== undefined && tests.some((isUnreadable) => isUnreadable(command))
    })
    if (unreadable === undefined) return false
    if (unreadable.index > leaderCommit && unreadable.index !== uncommittedIndex) {
      uncommittedIndex = unreadable.index
      warn(
        unreadable.index,
        "it waits until the other servers commit it. If they are no majority, start this server with its former program"
      )
    }
    // The leader sends the entry again, until the others commit it or a new leader replaces it.
    if (term > ownTerm || unreadable.index > leaderCommit) return true
    if (!isWaiting) {
      snapshots++
      wantedIndex = leaderCommit
      warn(unreadable.index, "it takes the leader's snapshot")
    }
    const result = { _tag: "NeedsSnapshot", prevIndex: wantedIndex } as const
    // Round 0 confirms no read and no lease.
    run(transport.send(from, { _tag: "AppendEntriesResponse", term, round: 0, result }))
    return true
  }
}
