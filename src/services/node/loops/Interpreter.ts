/**
 * Executes the commands of the core. `release` and `interpreter` may start executing a command at
 * once, before the returned effect runs (`Eager.ts`).
 */
import * as Effect from "effect/Effect"
import { type Command, emptyWrite } from "../../../domain/Command.ts"
import * as Configuration from "../../../domain/Configuration.ts"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { LeaderlessClock } from "../../status/LeaderlessClock.ts"
import { forgottenEntriesText } from "../../text/ForgottenEntries.ts"
import type { NodeBase } from "../NodePart.ts"
import type { Compactor } from "../snapshots/Compactor.ts"
import type { SnapshotSender } from "../snapshots/SnapshotSender.ts"
import type { Persister, Released } from "./Persister.ts"

export interface Parts extends Pick<NodeBase, "applier" | "id" | "offer" | "requests" | "transport"> {
  readonly compactor: Compactor
  readonly sender: SnapshotSender
  readonly leaderless: LeaderlessClock
}

/**
 * Executes a command that waited for a durable write. Messages that the node sends to itself return
 * to the core.
 */
export const release =
  (parts: Pick<Parts, "id" | "transport" | "applier" | "offer">) => (command: Released): Effect.Effect<void> => {
    switch (command._tag) {
      case "Send":
        if (command.to !== parts.id) return parts.transport.sendNow(command.to, command.message)
        parts.offer({ _tag: "Received", from: parts.id, message: command.message })
        return Effect.void
      case "Apply":
        parts.applier.apply(command.to)
        return Effect.void
      case "Restore":
        parts.applier.restore(command.last)
        return Effect.void
    }
  }

export const interpreter = (parts: Parts, persister: Persister) => (command: Command): Effect.Effect<void> => {
  switch (command._tag) {
    case "Persist":
      return persister.submit(command.write, command.then)
    case "Send":
      return parts.transport.sendNow(command.to, command.message)
    case "Apply":
    case "Restore":
      return persister.submit(emptyWrite, [command])
    case "TakeSnapshot":
    case "Compact":
    case "DiscardSnapshot":
      parts.compactor.offer(command)
      return Effect.void
    case "SendSnapshot":
      return parts.sender.start(command.to)
    case "Accept":
      parts.requests.accept(command.requestIds, command.first)
      return Effect.void
    case "Refuse":
      parts.requests.refuse(command.requestIds, command.refusal)
      return Effect.void
    case "Complete":
      parts.requests.complete(command.requestId)
      return Effect.void
    case "HandedOver":
      parts.requests.handedOver(command.requestId)
      return Effect.void
    case "ServeRead":
      parts.applier.serve(command.requestIds, command.index)
      return Effect.void
    case "AnnounceRole":
      return Effect.andThen(Effect.sync(() => onRole(parts, command)), announce(parts.id, command))
    case "AnnounceConfiguration":
      return Effect.andThen(
        parts.transport.reconfigure(command.configuration, command.committed, command.stayed),
        announceConfiguration(parts.id, command.configuration, command.index, command.wasMember)
      )
    case "ReportLearner": {
      const text =
        "a learner has not caught up and is not promoted: it does not run, or entries come in faster than it takes them, or it lacks more than --promotion-lag-entries allows"
      const fields = { node: parts.id, learner: command.id, missing: command.missing }
      return Effect.annotateLogs(Effect.logWarning(text), fields)
    }
    case "RefuseDisk":
      return refuseDisk(parts, command)
    default:
      return command satisfies never
  }
}

const refuseDisk = (parts: Parts, { id, matchIndex }: Extract<Command, { _tag: "RefuseDisk" }>): Effect.Effect<void> =>
  Effect.logError(forgottenEntriesText(id)).pipe(
    Effect.annotateLogs({ node: parts.id, peer: id, acknowledged: matchIndex }),
    Effect.andThen(parts.transport.refuseDisk(id))
  )

const onRole = (
  { leaderless, requests }: Parts,
  { leaderId, role, term }: Extract<Command, { _tag: "AnnounceRole" }>
): void => {
  if (role === "Candidate") requests.counts.elections++
  if (leaderId !== undefined) requests.counts.led(term, leaderId)
  leaderless.led(leaderId)
  requests.led(leaderId)
}

/**
 * Logs that this server is not a member. If it never was (`wasMember` is false), its log may not
 * contain the entry that adds it yet.
 */
const notMember = (wasMember: boolean): Effect.Effect<void> =>
  wasMember
    ? Effect.logWarning("this server is no member of the cluster any more: it can be stopped")
    : Effect.logInfo("another configuration is in force, and this server waits to be added to it")

const announceConfiguration = (
  node: NodeId,
  configuration: Configuration.Configuration,
  index: LogIndex,
  wasMember: boolean
): Effect.Effect<void> => {
  const { learners, outgoing, voters } = configuration
  const fields = {
    node,
    index,
    voters: voters.join(","),
    ...(learners.length === 0 ? {} : { learners: learners.join(",") }),
    ...(outgoing.length === 0 ? {} : { outgoing: outgoing.join(",") })
  }
  const line = Configuration.isMember(configuration, node)
    ? Effect.logInfo("another configuration is in force")
    : Configuration.isUnknown(configuration)
    ? Effect.logInfo("this new server waits to be added to a cluster that exists already")
    : notMember(wasMember)
  return Effect.annotateLogs(line, fields)
}

const announce = (node: NodeId, change: Extract<Command, { _tag: "AnnounceRole" }>): Effect.Effect<void> => {
  const { leaderId, role, term } = change
  const line = role === "Leader"
    ? Effect.logInfo("leads the cluster")
    : role === "Candidate"
    ? Effect.logInfo("stands for election")
    : leaderId === undefined
    ? Effect.logDebug("knows no leader")
    : Effect.logInfo("follows a leader")
  return line.pipe(Effect.annotateLogs({ node, role, term, leader: leaderId ?? "none" }))
}
