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
import { type Resume, toError } from "../waiting/PendingRequests.ts"
import type { NodeRequests, Parts } from "./NodeRequests.ts"

type Requesting = Pick<Parts, "isStopped" | "now" | "requests" | "turns">

/** A handover is the server's own request, so those of clients must not crowd it out. */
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
  isHandover: boolean
): Effect.Effect<void, ChangeError> =>
  submitted(parts, (resume) => {
    const requestId = parts.requests.transfer(parts.now(), to, resume)
    parts.turns.offer({ _tag: "TransferLeadership", requestId, to })
    return requestId
  }, isHandover)

/** Transfers the leadership if this server has it. By default, it doesn't prepare the followers. */
export const handOver = (parts: Requesting, transfer = transferAtOnce(parts, undefined, true)): Effect.Effect<void> =>
  Effect.suspend(() => NodeState.isLeader(parts.turns.state()) ? Effect.ignore(transfer) : Effect.void)

/** Runs a transfer without a caller, even if waiting requests have used up all room. */
export const despiteLoad = ({ turns }: Requesting, transfer: Effect.Effect<void, ChangeError>): Effect.Effect<void> => {
  const unawaited = Effect.sync(() => turns.offer({ _tag: "TransferLeadership", requestId: noRequest, to: undefined }))
  return Effect.ignore(Effect.catchTag(transfer, "Overloaded", () => unawaited))
}

export const make = (
  parts: Parts
): Pick<NodeRequests, "reconfigure" | "previewReconfigure" | "transferLeadership" | "handOver"> => {
  const { isStopped, machine, now, requests, turns: { offer, state } } = parts
  /** A server that stops lets transactions finish even without a successor. */
  const prepared = (to: NodeId | undefined, isStopping: boolean): Effect.Effect<void, ChangeError> =>
    Effect.suspend(() => {
      const { early } = machine
      const transfer = transferAtOnce(parts, to, isStopping)
      const isPossible = Transfer.isPossible(state(), to, now())
      if (early === undefined || !(isPossible || isStopping)) return transfer
      const preparation = together([early.drain(), isPossible ? early.beforeTransfer() : undefined])
      const whole = preparation === undefined
        ? transfer
        : Effect.andThen(Effect.timeoutOption(preparation, preparationMsMax), transfer)
      // The caller of `handOver` needs time to stop the server, but may also keep it running.
      return Effect.ensuring(whole, Effect.sync(() => early.resume(isStopping ? preparationMsMax : 0)))
    })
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
    transferLeadership: (to) => prepared(to, false),
    handOver: handOver(parts, prepared(undefined, true))
  }
}
