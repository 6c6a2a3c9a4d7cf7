/**
 * Admits a pack (`Packs.ts`) by putting each part through the checks of a single command. A part
 * that they don't simply accept is skipped, and its client sends it again alone.
 */
import * as Exit from "effect/Exit"
import { isLeader } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import { Overloaded, type ProposeError, type SessionExpired } from "../../errors/RaftErrors.ts"
import * as Packs from "../../machine/interface/Packs.ts"
import type { Origin } from "../Fairness.ts"
import type { PackProposal } from "../own-entries/OwnEntries.ts"
import type { Finish, Resume } from "../waiting/Waiting.ts"
import { type Admission, type Admit, notLeader, type Refusal } from "./CommandAdmission.ts"
import type { Asked, Parts } from "./NodeRequests.ts"

/** The commands of one call share their caller and their time of arrival. */
export interface Batch {
  readonly resume: Resume<Uint8Array, ProposeError | SessionExpired>
  readonly origin: Origin
  readonly nowMs: number
}

interface Admitted {
  readonly commands: ReadonlyArray<Uint8Array>
  readonly finishes: ReadonlyArray<Finish | undefined>
  readonly releases: ReadonlyArray<() => void>
}

/** Returns true for a refusal after which a client tries the same request again. */
const concernsServer = (error: Refusal): boolean =>
  error._tag !== "TooLarge" && !(error._tag === "DiskFull" && error.isStoreFull === true)

/**
 * Adjusts the reply of each part, including a skipped one. The session may answer with the reply to
 * an earlier attempt, in which another leader has accepted that part.
 */
const finishing = ({ commands, finishes }: Admitted): Finish => (reply) => {
  if (!commands.includes(Packs.skipped) && Packs.isUnderstood(reply)) return reply
  const replies = Packs.split(reply) ?? []
  let isChanged = false
  replies.forEach((one, i) => {
    if (one.length > 0) replies[i] = finishes[i]?.(one) ?? one
    isChanged ||= replies[i] !== one
  })
  return isChanged ? Packs.join(replies) : reply
}

const admitting =
  ({ machine, memory }: Parts, admit: Admit) =>
  (parts: ReadonlyArray<Uint8Array>, { sequenced }: Asked, { origin }: Batch): Admitted | Refusal => {
    const commands = Array<Uint8Array>(parts.length).fill(Packs.skipped)
    const finishes = Array<Finish | undefined>(parts.length)
    const releases: Array<() => void> = []
    let isFirst = true
    for (let i = 0; i < parts.length; i++) {
      const part = parts[i] as Uint8Array
      let admission: Admission
      try {
        const received = machine.receivePart(part)
        finishes[i] = received?.finish
        if (received === undefined || received.refusal !== undefined || memory?.bursts?.fits(1) === false) continue
        admission = admit(received.command, sequenced, received, origin)
        if (admission._tag === "Accept" && admission.ifUnreadable === undefined) {
          commands[i] = admission.substitute ?? received.command
        }
      } catch {
        // The machine has thrown at this command. It does so again when the command comes alone.
        continue
      }
      if (admission._tag === "Refuse" && isFirst && concernsServer(admission.error)) return admission.error
      if (admission._tag === "Accept" && admission.release !== undefined) releases.push(admission.release)
      isFirst = false
    }
    return { commands, finishes, releases }
  }

/**
 * Returns a function that registers the caller of a pack as waiting, and returns the proposal for
 * the core. Even a pack whose parts are all skipped goes through the log, because an earlier
 * leader may have applied it, and only the session knows that (rule R4).
 */
export const make = (parts: Parts, admit: Admit) => {
  const { levels, requests, traces, turns } = parts
  const admitParts = admitting(parts, admit)
  return (batch: Batch, at: number, asked: Asked, all: ReadonlyArray<Uint8Array>): PackProposal | undefined => {
    const { nowMs, origin, resume } = batch
    const state = turns.state()
    // A follower may win an election before its core sees the pack, so it must not pass one on.
    const admitted = !isLeader(state)
      ? notLeader(state)
      : levels.titanLevel(state) < firstLevel.packs || requests.isFullFor(origin)
      ? new Overloaded()
      : admitParts(all, asked, batch)
    if (!("commands" in admitted)) return void resume(Exit.fail(requests.counts.refuse(admitted, all.length)), at)
    const { commands, releases } = admitted
    const bytes = Packs.join(commands)
    const release = releases.length === 0 ? undefined : () => releases.forEach((one) => one())
    const requestId = requests.proposal(
      nowMs,
      bytes.length,
      resume,
      at,
      release,
      origin,
      finishing(admitted),
      all.length
    )
    traces?.began(requestId, nowMs, asked.span, asked.fiber)
    return { requestId, bytes, sequenced: asked.sequenced, reserved: commands.length - 1, parts: commands }
  }
}
