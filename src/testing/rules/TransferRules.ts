/**
 * Checks leadership transfer (rule M7 of `docs/PROOF.md`) on every step: which server the leader
 * tells to stand for election and when, how that server reacts, and what the leader does until its
 * successor leads or an election timeout has passed.
 */
import type { Command } from "../../domain/Command.ts"
import { isVoter } from "../../domain/Configuration.ts"
import type { RequestId } from "../../domain/Event.ts"
import * as Log from "../../domain/Log.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader, needsSnapshot } from "../../domain/NodeState.ts"
import { demand, type DiskOf, holds } from "./Figure3.ts"
import { type Observed, sentBy } from "./Observed.ts"

/** A leadership transfer that a leader has accepted. */
interface Handing {
  readonly requestId: RequestId
  readonly sinceMs: number
}

/** Returns how the request ended in this step, or `undefined` if it did not. */
const findEnd = (commands: ReadonlyArray<Command>, requestId: RequestId): "Completed" | "Refused" | undefined => {
  for (const command of commands) {
    if (command._tag === "Complete" && command.requestId === requestId) return "Completed"
    if (command._tag === "HandedOver" && command.requestId === requestId) return "Completed"
    if (command._tag === "Refuse" && command.requestIds.includes(requestId)) return "Refused"
  }
  return undefined
}

export class TransferRules {
  readonly #diskOf: DiskOf
  readonly #handing = new Map<NodeId, Handing>()

  constructor(diskOf: DiskOf) {
    this.#diskOf = diskOf
  }

  started(id: NodeId): void {
    this.#handing.delete(id)
  }

  saw(observed: Observed): void {
    this.#told(observed)
    this.#stands(observed)
    const handing = this.#handing.get(observed.before.id)
    if (handing === undefined) this.#begins(observed)
    else this.#lasts(observed, handing)
  }

  #told({ after, before, commands }: Observed): void {
    for (const { message, to } of sentBy(commands)) {
      if (message._tag !== "TimeoutNow") continue
      const detail = () => `${before.id}, ${before.role._tag}, tells ${to} to stand after term ${message.term}`
      const isSuccessor = to !== before.id && before.configuration.latest.voters.includes(to)
      demand(isLeader(before) && message.term === before.term, "only a leader tells another to stand (M7)", detail)
      demand(isSuccessor, "only a voter is told to stand (M7)", detail)
      const disk = this.#diskOf(to)
      // Skip the check if the leader steps down in this step, because it then can't wait until its
      // successor has the whole log.
      if (!isLeader(after) || disk === undefined || disk.hardState.term > before.term) continue
      demand(holds(disk, Log.lastId(before.log)), "only a server with the whole log is told to stand (M7)", detail)
    }
  }

  /**
   * Checks that a server that receives `TimeoutNow` stands for election at once, without a
   * pre-vote. Also checks that a vote request is marked with `isTransfer` in that case only.
   */
  #stands({ after, before, commands, event }: Observed): void {
    const timeoutNow = event._tag === "Received" && event.message._tag === "TimeoutNow" ? event.message : undefined
    const isTold = timeoutNow !== undefined && timeoutNow.term >= before.term
    const detail = () => `${before.id}, ${event._tag} in term ${before.term}: ${after.role._tag} in term ${after.term}`
    if (isTold) {
      const isFit = (!isLeader(before) || timeoutNow.term > before.term) &&
        isVoter(before.configuration.latest, before.id) && !needsSnapshot(before)
      const stands = after.role._tag === "Candidate" && after.role.isTransfer && after.term === timeoutNow.term + 1
      demand(stands === isFit, "a server that is told to stand does so at once, if it can (M7)", detail)
    }
    for (const { message } of sentBy(commands)) {
      if (message._tag !== "RequestVote") continue
      const isForLeader = isTold && message.term === timeoutNow.term + 1
      demand(
        message.isTransfer === isForLeader,
        "a vote request is marked as a transfer if the leader asked for it (M7)",
        detail
      )
    }
  }

  #begins({ after, before, commands, event, nowMs }: Observed): void {
    if (event._tag !== "TransferLeadership" || findEnd(commands, event.requestId) !== undefined) return
    const { requestId } = event
    demand(isLeader(before) && isLeader(after), "only a leader hands over (M7)", () => before.id)
    this.#handing.set(before.id, { requestId, sinceMs: nowMs })
  }

  #lasts({ after, before, commands, event, nowMs }: Observed, { requestId, sinceMs }: Handing): void {
    const end = findEnd(commands, requestId)
    const forMs = nowMs - sinceMs
    const detail = () => `${before.id}, for ${forMs} ms: ${event._tag}, ${end ?? "goes on"}`
    const accepts = commands.some(({ _tag }) => _tag === "Accept")
    demand(!accepts, "nothing is proposed while leadership is handed over (M7)", detail)
    const isFurther = isLeader(after) && end === undefined && after.log.lastIndex > before.log.lastIndex
    demand(!isFurther, "the log does not grow while leadership is handed over (M7)", detail)
    const isDue = forMs >= before.settings.electionTimeoutMsMax + before.graceMs
    if (end === undefined) {
      const isOverdue = event._tag === "Ticked" && nowMs >= before.deadlineMs && isDue
      demand(isLeader(after) && !isOverdue, "a transfer is given up after an election timeout (M7)", detail)
      return
    }
    this.#handing.delete(before.id)
    const isEarly = isLeader(after) && !isDue
    demand(!isEarly, "a transfer is not given up before an election timeout (M7)", detail)
    const isLed = end === "Completed" && isLeader(after)
    demand(!isLed, "a transfer is done when its leader has stepped down (M7)", detail)
  }
}
