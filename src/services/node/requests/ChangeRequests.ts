/** Changes the members of the cluster, and transfers leadership. */
import * as Effect from "effect/Effect"
import type { Configuration } from "../../../domain/Configuration.ts"
import { noRequest } from "../../../domain/Event.ts"
import * as Membership from "../../../domain/Membership.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import * as Transfer from "../../../domain/Transfer.ts"
import { type ChangeError, Overloaded, Stopped } from "../../errors/RaftErrors.ts"
import { preparationMsMax, together } from "../../machine/interface/EarlyWork.ts"
import { toError } from "../waiting/PendingRequests.ts"
import type { Resume } from "../waiting/Waiting.ts"
import type { NodeRequests, Parts } from "./NodeRequests.ts"

type Requesting = Pick<Parts, "handOvers" | "isStopped" | "now" | "requests" | "turns">
type Preparing = Requesting & Pick<Parts, "machine">

/**
 * Submits a change, and waits for its result. A handover (`isHandover`) is a transfer of leadership
 * for a stop or for a state machine. It is accepted even if too many requests wait, because clients
 * must not keep a stopping or unhealthy leader from handing over.
 */
const submitted = (
  { isStopped, requests }: Requesting,
  submit: (resume: Resume<void, ChangeError>) => number,
  isHandover = false
): Effect.Effect<void, ChangeError> =>
  Effect.callback((resume) => {
    if (isStopped()) return resume(Effect.fail(new Stopped()))
    if (requests.isFull && !isHandover) return resume(Effect.fail(requests.counts.refuse(new Overloaded())))
    const requestId = submit(resume)
    return Effect.sync(() => requests.cancel(requestId))
  })

const transferAtOnce = (
  parts: Requesting,
  to: NodeId | undefined,
  isHandover: boolean,
  choose = (): NodeId | undefined => to
): Effect.Effect<void, ChangeError> =>
  submitted(parts, (resume) => {
    const requestId = parts.requests.transfer(parts.now(), to, resume)
    parts.turns.offer({ _tag: "TransferLeadership", requestId, to: choose() })
    return requestId
  }, isHandover)

/**
 * Transfers the leadership because a state machine has asked for that. Unlike `prepared`, it
 * doesn't let the machine prepare first.
 */
export const forMachine = (parts: Requesting): Effect.Effect<void> =>
  Effect.suspend(() => {
    const decision = parts.handOvers.decide({ _tag: "Machine" })
    return decision === undefined ? Effect.void : Effect.ignore(transferAtOnce(parts, decision.to, true))
  })

/**
 * Lets the state machine prepare, for example by finishing its transactions, and then transfers the
 * leadership. A server that stops lets transactions finish even if it has no successor.
 */
const prepared = (
  parts: Preparing,
  to: NodeId | undefined,
  cause: "Request" | "Stop" | "OwnDecision"
): Effect.Effect<void, ChangeError> =>
  Effect.suspend(() => {
    const { handOvers, machine: { nodeHooks: { early } = {} }, now, turns: { state } } = parts
    const isStopping = cause === "Stop"
    const isRequested = cause !== "OwnDecision"
    const transfer = transferAtOnce(parts, to, isStopping, () => isRequested ? to ?? handOvers.preferred() : to)
    const isPossible = Transfer.isPossible(state(), to, now())
    if (isPossible && isRequested) handOvers.priorities.hold()
    if (isRequested && to === state().id && NodeState.isLeader(state())) handOvers.priorities.stay()
    if (early === undefined || !(isPossible || isStopping)) return transfer
    const preparation = together([early.drain(), isPossible ? early.beforeTransfer() : undefined])
    const whole = preparation === undefined
      ? transfer
      : Effect.andThen(Effect.timeoutOption(preparation, preparationMsMax), transfer)
    // If the server is stopping, let the machine take new work only after a delay. The caller of
    // `handOver` needs that time to stop the server. The machine must still resume eventually,
    // because the caller may decide to keep the server running.
    return Effect.ensuring(whole, Effect.sync(() => early.resume(isStopping ? preparationMsMax : 0)))
  })

/**
 * Runs a transfer that the leader has decided on itself. It goes ahead even if the limit on waiting
 * requests is reached.
 */
export const despiteLoad = (parts: Preparing, to: NodeId | undefined): Effect.Effect<void> => {
  const unawaited = Effect.sync(() => parts.turns.offer({ _tag: "TransferLeadership", requestId: noRequest, to }))
  return Effect.ignore(Effect.catchTag(prepared(parts, to, "OwnDecision"), "Overloaded", () => unawaited))
}

export const make = (
  parts: Parts
): Pick<NodeRequests, "reconfigure" | "previewReconfigure" | "transferLeadership" | "handOver"> => {
  const { isStopped, now, requests, turns: { offer, state } } = parts
  return {
    reconfigure: (asked) =>
      Effect.map(
        submitted(parts, (resume) => {
          const requestId = requests.change(now(), resume)
          offer({ _tag: "Reconfigure", requestId, changes: asked })
          return requestId
        }),
        () => state().configuration.latest
      ),
    previewReconfigure: (asked) =>
      Effect.suspend((): Effect.Effect<Configuration, ChangeError> => {
        if (isStopped()) return Effect.fail(new Stopped())
        const previewed = Membership.preview(state(), asked, now())
        if ("next" in previewed) return Effect.succeed(previewed.next)
        const error = toError(previewed.refusal)
        return error._tag === "TooLarge" ? Effect.die(error) : Effect.fail(error)
      }),
    transferLeadership: (to) => prepared(parts, to, "Request"),
    handOver: Effect.suspend(() =>
      NodeState.isLeader(state()) ? Effect.ignore(prepared(parts, undefined, "Stop")) : Effect.void
    )
  }
}
