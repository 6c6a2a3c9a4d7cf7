/**
 * Refuses the commands of sessions that were opened in an earlier timeline
 * (`StateMachine.Timelines`), that is, before a restore or recovery. The present cluster may give
 * the same session ids to other clients.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { Sequenced, SessionId } from "../../../domain/Entry.ts"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import { Overloaded, SessionExpired } from "../../errors/RaftErrors.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { InnerRequests } from "./NodeRequests.ts"

export interface Parts {
  /** Returns the id of the present timeline. */
  readonly timeline: () => string | undefined
  /** Sessions with a lower id are from an earlier timeline. */
  readonly firstSession: () => SessionId
  readonly state: () => NodeState
}

/**
 * Wraps `requests` so that they refuse the commands of sessions from an earlier timeline. All other
 * requests pass unchanged.
 */
export const refuse = (requests: InnerRequests, { firstSession, state, timeline }: Parts): InnerRequests => {
  const isOver = ({ sequenced }: { readonly sequenced: Sequenced | undefined }): boolean =>
    sequenced !== undefined && sequenced.session < firstSession() && isLeader(state())

  /** Returns the refusal of a session that names a timeline other than the present one. */
  const refusalIn = (named: string | undefined): Effect.Effect<never, Overloaded | SessionExpired> | undefined => {
    const present = timeline()
    const now = state()
    if (named === undefined || named === present || !isLeader(now)) return undefined
    // A new leader may not have applied the entry with the timeline's id yet, so let the client try
    // again in that case.
    return Effect.fail(present === undefined && !isSettled(now) ? new Overloaded() : new SessionExpired())
  }

  return {
    ...requests,
    proposeInSession: (command, sequenced, named) =>
      Effect.suspend(() =>
        isOver({ sequenced })
          ? Effect.fail(new SessionExpired())
          : refusalIn(named) ?? requests.proposeInSession(command, sequenced)
      ),
    proposeAll: (commands, options) =>
      Effect.suspend(() => {
        if (!commands.some(isOver)) return requests.proposeAll(commands, options)
        const areOver = commands.map(isOver)
        return Effect.map(requests.proposeAll(commands.filter((_, i) => areOver[i] === false), options), (answers) => {
          let next = 0
          return areOver.flatMap((isOver) => isOver ? Exit.fail(new SessionExpired()) : answers[next++] ?? [])
        })
      })
  }
}
