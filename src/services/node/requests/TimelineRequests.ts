/**
 * Delays requests until the log has the cluster's timeline, an id that is new after each creation,
 * restore or recovery (`Timelines.ts`). Refuses the commands of sessions from earlier timelines.
 */
import * as Effect from "effect/Effect"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import { isReader, type Timelines } from "../own-entries/Timelines.ts"
import * as EarlierSessions from "./EarlierSessions.ts"
import type { InnerRequests } from "./NodeRequests.ts"

export const holding = (
  all: InnerRequests,
  { firstSession, held, id }: Timelines,
  state: () => NodeState
): InnerRequests => {
  const requests = EarlierSessions.refuse(all, { timeline: id, firstSession, state })
  return {
    ...requests,
    propose: (command, head) => held(requests.propose(command, head), isLeader, command.length),
    proposeInSession: (command, sequenced, timeline) =>
      held(requests.proposeInSession(command, sequenced, timeline), isLeader, command.length),
    proposeAll: (commands, options) =>
      held(
        requests.proposeAll(commands, options),
        isLeader,
        commands.reduce((sum, { command }) => sum + command.length, 0)
      ),
    openSession: Effect.suspend(() => held(requests.openSession, isLeader)),
    read: (query, options, head) =>
      held(requests.read(query, options, head), isReader(options?.consistency === "follower")),
    readAll: (queries, options) =>
      held(requests.readAll(queries, options), isReader(options?.consistency === "follower"))
  }
}
