/**
 * Reads the headers and parameters that say how the node executes a request: the session of a
 * command, and the consistency of a query.
 */
import * as Effect from "effect/Effect"
import type { Sequenced } from "../../domain/Entry.ts"
import type { GuardedNode } from "../../layers/teams/GuardedNode.ts"
import type { Forbidden } from "../../services/errors/RaftErrors.ts"
import * as RaftNode from "../../services/RaftNode.ts"
import type * as StateMachine from "../../services/StateMachine.ts"
import * as Errors from "./Errors.ts"

/** The node, restricted to the rights of a request's token (`AccessControl.nodes`). */
export type Node = GuardedNode & { readonly roleFor?: RaftNode.Service["roleFor"] }

/**
 * The node to which a route sends its commands. If the request has a session, `propose` attaches
 * the session and the sequence number to the command (see `write`).
 */
export type Target = Omit<Node, "propose"> & {
  readonly propose: (
    command: Uint8Array
  ) => Effect.Effect<Uint8Array, RaftNode.ProposeError | RaftNode.SessionExpired | Forbidden>
}

export const bad = (message: string): Effect.Effect<never, Errors.BadRequest> =>
  Effect.fail(new Errors.BadRequest({ message }))

/** The read parameters of a request. */
export interface Mode {
  readonly consistency?: RaftNode.Consistency | "stale"
  readonly "min-index"?: string
}

export type Staleness = Partial<Record<"titan-applied-index" | "titan-leader-contact-age-ms", string>>

const stalenessHeaders = ({ appliedIndex, leaderContactAgeMs }: Omit<RaftNode.StaleAnswer, "answer">): Staleness => ({
  "titan-applied-index": String(appliedIndex),
  ...(leaderContactAgeMs === undefined ? {} : { "titan-leader-contact-age-ms": String(Math.round(leaderContactAgeMs)) })
})

/** The answer to a read, and the response headers that say how stale that answer may be. */
export type Read<A> = readonly [answer: A, headers: Staleness]

export type SessionHeaders = Partial<
  Record<"titan-session" | "titan-sequence" | "titan-first-unanswered" | "titan-timeline", string>
>

/**
 * The number of a write in a session, and the id of the timeline in which the session was opened. A
 * cluster gets a new timeline whenever it is created, restored or recovered.
 */
export interface InSession extends Sequenced {
  readonly timeline?: string
}

const withoutSession: InSession | undefined = undefined

/** Returns the session and sequence number of a write, or `undefined` if the headers have none. */
export const parseSession = (headers: SessionHeaders): Effect.Effect<InSession | undefined, Errors.BadRequest> => {
  const { "titan-first-unanswered": first, "titan-sequence": sequence, "titan-session": session } = headers
  const { "titan-timeline": timeline } = headers
  if (session === undefined && sequence === undefined) {
    if (timeline !== undefined) return bad("titan-timeline: only with titan-session and titan-sequence")
    return first === undefined
      ? Effect.succeed(withoutSession)
      : bad("titan-first-unanswered: only with titan-session and titan-sequence")
  }
  if (session === undefined) return bad("titan-session: missing beside titan-sequence")
  if (sequence === undefined) return bad("titan-sequence: missing beside titan-session")
  const firstUnanswered = Number(first ?? 1)
  return firstUnanswered > Number(sequence)
    ? bad("titan-first-unanswered: must not be above titan-sequence, which has no answer yet")
    : Effect.succeed({
      session: Number(session),
      sequence: Number(sequence),
      firstUnanswered,
      ...(timeline === undefined ? {} : { timeline })
    })
}

/**
 * The error for a write whose sequence number the client has already used for another kind of
 * write. The store doesn't apply the new write, and returns the stored answer of the earlier one.
 */
export const otherWrite: Effect.Effect<never, Errors.BadRequest> = bad(
  "titan-sequence: another write was applied with this number, and this one was not; use a new number for a new write"
)

/**
 * Sends a write with its sequence number in a session, if it has one. `send` gets a node whose
 * `propose` attaches that number to the command.
 *
 * If the client reuses a sequence number, the store returns the answer to the first write with that
 * number, which may be another kind of write. `send` can't decode that answer or doesn't expect it,
 * and fails with a defect. The mistake is the client's, so this function turns the defect into a
 * `BadRequest`.
 */
export const write = <A, E>(
  node: Node,
  inSession: InSession | undefined,
  send: (target: Target) => Effect.Effect<A, E>
): Effect.Effect<A, E | Errors.BadRequest> => {
  if (inSession === undefined) return send(node)
  const { timeline, ...sequenced } = inSession
  return Effect.suspend(() => {
    let isAnswered = false
    const propose = (bytes: Uint8Array) =>
      Effect.tap(node.proposeInSession(bytes, sequenced, timeline), () => Effect.sync(() => isAnswered = true))
    return Effect.catchDefect(send({ ...node, propose }), (defect) => isAnswered ? otherWrite : Effect.die(defect))
  })
}

/** Reads with the consistency that the request asks for. */
export const read = <A, E1, E2>(
  { consistency, "min-index": minIndex }: Mode,
  { read, readStale }: {
    readonly read: (options: StateMachine.ReadOptions) => Effect.Effect<A, E1>
    readonly readStale: (options: StateMachine.StaleOptions) => Effect.Effect<StateMachine.Stale<A>, E2>
  }
): Effect.Effect<Read<A>, E1 | E2 | Errors.BadRequest | RaftNode.ReadUnconfirmed> => {
  if (consistency === "stale") {
    return Effect.map(
      readStale(minIndex === undefined ? {} : { minIndex: Number(minIndex) }),
      (stale) => [stale.answer, stalenessHeaders(stale)]
    )
  }
  if (minIndex !== undefined) return bad("min-index: only with consistency=stale")
  return read(consistency === undefined ? {} : { consistency }).pipe(
    Effect.mapError((error) => consistency === "follower" ? atFollower(error) : error),
    Effect.map((answer) => [answer, {}])
  )
}

/**
 * Converts the errors of a read with the consistency `follower`. A `NotLeader` that names a leader
 * would become a redirect, so this turns it into `ReadUnconfirmed`. Such a read is never
 * redirected, because the client chose this server and may ask it again.
 */
export const atFollower = <E>(error: E): E | RaftNode.ReadUnconfirmed =>
  error instanceof RaftNode.NotLeader && error.leader !== undefined ? new RaftNode.ReadUnconfirmed() : error
