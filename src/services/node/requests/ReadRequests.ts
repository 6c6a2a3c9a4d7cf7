/** Answers queries, once the core has confirmed that the state is recent enough. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { ReadBy, RequestId } from "../../../domain/Event.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import * as Replication from "../../../domain/Replication.ts"
import { Behind, Cut, Overloaded, type ReadError, Stopped } from "../../errors/RaftErrors.ts"
import * as KnownOptions from "../../options/KnownOptions.ts"
import * as Reads from "../../options/Reads.ts"
import { currentOrigin } from "../Fairness.ts"
import { gathered } from "../waiting/BatchAnswers.ts"
import type { ResumeRead } from "../waiting/Waiting.ts"
import type { InnerRequests, Parts } from "./NodeRequests.ts"

const readBy = { linearizable: "Round", lease: "Lease", follower: "Leader" } as const

/**
 * Time since this server last heard from the leader, or, if it leads, from a majority, in
 * milliseconds.
 */
export const contactAgeMs = (state: NodeState.NodeState, nowMs: number): number | undefined => {
  const contactMs = NodeState.isLeader(state) ? Replication.quorumContactMs(state, nowMs) : state.leaderContactMs
  return contactMs === undefined ? undefined : Math.max(0, nowMs - contactMs)
}

/**
 * Returns a function that registers a batch of queries, and returns the ids of those that it has
 * not refused. `by` names the way in which the core confirms that the state is recent enough. If
 * `by` is an index instead, the queries only wait until that entry is applied.
 */
const entering =
  ({ applier, isStopped, now, requests, turns }: Parts) =>
  (
    queries: ReadonlyArray<Uint8Array>,
    resume: ResumeRead,
    by: ReadBy | LogIndex,
    head?: Uint8Array
  ): ReadonlyArray<RequestId> => {
    const origin = currentOrigin()
    const nowMs = now()
    const requestIds = Array<RequestId>(queries.length)
    let admitted = 0
    let at = 0
    for (const query of queries) {
      if (isStopped()) resume(Exit.fail(new Stopped()), at)
      else if (requests.isFullForQuery(origin, query)) resume(Exit.fail(requests.counts.refuse(new Overloaded())), at)
      else requestIds[admitted++] = requests.read(nowMs, query, resume, at, origin, head)
      at++
    }
    if (admitted < requestIds.length) requestIds.length = admitted
    if (admitted === 0) return requestIds
    if (typeof by === "number") applier.serve(requestIds, by, false)
    else turns.read(requestIds, by)
    return requestIds
  }

export const make = (parts: Parts): Pick<InnerRequests, "read" | "readAll" | "readStale"> => {
  const { now, requests, state } = parts
  const enter = entering(parts)
  const cancelling = (id: RequestId | undefined): Effect.Effect<void> | undefined =>
    id === undefined ? undefined : Effect.sync(() => requests.cancel(id))
  const readAt = (query: Uint8Array, index: LogIndex): Effect.Effect<Reads.Answered, ReadError> =>
    Effect.callback((resume) => {
      const withIndex: ResumeRead = (exit, _, appliedIndex = 0) =>
        resume(Exit.map(exit, (answer) => ({ answer, appliedIndex })))
      return cancelling(enter([query], withIndex, index)[0])
    })
  return {
    read: (query, options, head) => {
      const refused = options === undefined ? undefined : Reads.refused(options, { consistency: true }, "read")
      if (refused !== undefined) return refused
      const by = readBy[options?.consistency ?? "linearizable"]
      const shared = Effect.callback<Uint8Array, ReadError>((resume) => cancelling(enter([query], resume, by, head)[0]))
      return head === undefined ? Effect.map(shared, Reads.own) : shared
    },
    readAll: (queries, options = {}) => {
      const { bytesMax = Infinity, consistency = "linearizable", sharesMemory = false } = options
      const refused = Reads.refused(options, { bytesMax: true, consistency: true, sharesMemory: true }, "readAll")
      return refused ?? gathered<Uint8Array, ReadError | Cut>(requests, queries.length, (answer) => {
        let bytes = 0
        const kept = (exit: Exit.Exit<Uint8Array, ReadError>): Exit.Exit<Uint8Array, ReadError | Cut> => {
          if (Exit.isFailure(exit)) return exit
          if (bytes > bytesMax) return Exit.fail(new Cut())
          bytes += exit.value.length
          return sharesMemory ? exit : Exit.succeed(Reads.own(exit.value))
        }
        return enter(queries, (exit, at) => answer(kept(exit), at), readBy[consistency])
      })
    },
    readStale: (query, options = {}) => {
      const { minIndex = 0 } = options
      return KnownOptions.refused(options, { minIndex: true }, "readStale") ?? Effect.suspend(() => {
        // Also wait for the entry before the start of the log. A server that has lost its state
        // then doesn't answer until it has received a snapshot.
        const index = Math.max(minIndex, state().log.prev.index)
        const refuse = () => Effect.fail(new Behind({ minIndex: index, hasDiverged: true }))
        if (NodeState.hasDiverged(state())) return refuse()
        return readAt(query, index).pipe(
          // Check again, because while the read waited for its index, this server may have learned
          // that its state differs from that of the other servers.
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
