/** Answers queries, once the core has confirmed that the state is recent enough. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { RequestId } from "../../../domain/Event.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import * as Replication from "../../../domain/Replication.ts"
import { Behind, Cut, Overloaded, type ReadError, Stopped } from "../../errors/RaftErrors.ts"
import * as KnownOptions from "../../options/KnownOptions.ts"
import * as Reads from "../../options/Reads.ts"
import type { Answered } from "../../options/Reads.ts"
import { currentTeam } from "../../scheduling/Teams.ts"
import { gathered } from "../waiting/BatchAnswers.ts"
import type { Resume } from "../waiting/PendingRequests.ts"
import type { NodeRequests, Parts } from "./NodeRequests.ts"

const readBy = { linearizable: "Round", lease: "Lease", follower: "Leader" } as const

/**
 * Time since this server last heard from the leader, or, if it leads, from a majority, in
 * milliseconds.
 */
export const contactAgeMs = (state: NodeState.NodeState, nowMs: number): number | undefined => {
  const contactMs = NodeState.isLeader(state) ? Replication.quorumContactMs(state, nowMs) : state.leaderContactMs
  return contactMs === undefined ? undefined : Math.max(0, nowMs - contactMs)
}

export const make = (
  { applier, isStopped, now, requests, turns: { offer, state } }: Parts
): Pick<NodeRequests, "read" | "readAll" | "readStale"> => {
  const read = (query: Uint8Array, submit: (requestId: number) => void): Effect.Effect<Answered, ReadError> =>
    Effect.callback((resume) => {
      if (isStopped()) return resume(Effect.fail(new Stopped()))
      const team = currentTeam()
      if (requests.isFullForQuery(team, query)) return resume(Effect.fail(requests.counts.refuse(new Overloaded())))
      const requestId = requests.read(now(), query, resume, 0, team)
      submit(requestId)
      return Effect.sync(() => requests.cancel(requestId))
    })
  return {
    read: (query, options = {}) => {
      const { consistency = "linearizable" } = options
      return Reads.refused(options, { consistency: true }, "read") ?? Effect.map(
        read(query, (requestId) => offer({ _tag: "Read", requestIds: [requestId], by: readBy[consistency] })),
        ({ answer }) => Reads.own(answer)
      )
    },
    readAll: (queries, options = {}) => {
      const { bytesMax = Infinity, consistency = "linearizable", sharesMemory = false } = options
      const refused = Reads.refused(options, { bytesMax: true, consistency: true, sharesMemory: true }, "readAll")
      return refused ?? gathered<Uint8Array, ReadError | Cut>(requests, queries.length, (answer) => {
        const team = currentTeam()
        const requestIds: Array<RequestId> = []
        let bytes = 0
        const kept = (exit: Exit.Exit<Answered, ReadError>): Exit.Exit<Uint8Array, ReadError | Cut> => {
          if (Exit.isFailure(exit)) return Exit.failCause(exit.cause)
          if (bytes > bytesMax) return Exit.fail(new Cut())
          const { answer } = exit.value
          bytes += answer.length
          return Exit.succeed(sharesMemory ? answer : Reads.own(answer))
        }
        const resume: Resume<Answered, ReadError> = (exit, at) => answer(kept(exit), at)
        const nowMs = now()
        for (const [i, query] of queries.entries()) {
          if (isStopped()) answer(Exit.fail(new Stopped()), i)
          else if (requests.isFullForQuery(team, query)) answer(Exit.fail(requests.counts.refuse(new Overloaded())), i)
          else requestIds.push(requests.read(nowMs, query, resume, i, team))
        }
        if (requestIds.length > 0) offer({ _tag: "Read", requestIds, by: readBy[consistency] })
        return requestIds
      })
    },
    readStale: (query, options = {}) => {
      const { minIndex = 0 } = options
      return KnownOptions.refused(options, { minIndex: true }, "readStale") ?? Effect.suspend(() => {
        // A server that has lost its state cannot answer until it has received a snapshot.
        const index = Math.max(minIndex, state().log.prev.index)
        const refuse = () => Effect.fail(new Behind({ minIndex: index, hasDiverged: true }))
        if (NodeState.hasDiverged(state())) return refuse()
        return read(query, (requestId) => applier.serve([requestId], index, false)).pipe(
          // The verdict may have come while the read waited for its index.
          Effect.flatMap(({ answer, appliedIndex }) =>
            NodeState.hasDiverged(state()) ? refuse() : Effect.succeed({
              answer: Reads.own(answer),
              appliedIndex,
              leaderContactAgeMs: contactAgeMs(state(), now())
            })
          ),
          Effect.mapError((error) =>
            error._tag === "ReadUnconfirmed" || error._tag === "NotLeader" ? new Behind({ minIndex: index }) : error
          )
        )
      })
    }
  }
}
