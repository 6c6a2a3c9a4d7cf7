/**
 * Sends the messages of an outbox over an open connection.
 *
 * **Messages are encoded when they leave**, which may be later than `send` returns. So the caller
 * of `Transport.send` must not change a message or its bytes afterwards.
 *
 * **Pipelining.** A batch does not wait until the one before has been received, and most batches
 * are not acknowledged: an acknowledgement is a message of its own and costs both sides as much as
 * a batch. The sender requests an acknowledgement for every few batches, and for the first batch
 * after a pause. An acknowledgement covers all earlier batches too (`SendWindow.ts`). This bounds
 * the batches and bytes in flight, so that on a slow link the pings never wait behind them for
 * longer than the ping timeout. With the defaults, the worst case is 4 MiB of unacknowledged
 * batches, plus two messages that each carry a command of the largest size, 8 MiB. That needs a
 * link of about 350 Mbit/s. A slower link needs a longer `pingTimeoutMs`, which follows the
 * election timeout.
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type { AppendEntries } from "../../../domain/Message.ts"
import * as Eager from "../../../services/scheduling/Eager.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import { countBytes } from "../../wire/Buffers.ts"
import * as MessageFrame from "../../wire/MessageFrame.ts"
import type * as PeerConnection from "../connections/PeerConnection.ts"
import * as OversizedEntries from "../legacy/OversizedEntries.ts"
import * as Outbox from "../messages/Outbox.ts"
import { SendWindow } from "../messages/SendWindow.ts"
import { roundTripMsMax } from "../PeerLimits.ts"
import { annotations, type TransportState } from "../TransportState.ts"

const slowLink =
  "the round trip to a peer is too long for the election timeout: elections fail, or leaders change for no reason; "
  + "set --election-timeout-ms (electionTimeoutMsMin and electionTimeoutMsMax) to ten times the round trip on all servers"

/** Warns if the round trip leaves too little time for elections. */
const warnOfSlowLink = (state: TransportState, outbox: Outbox.Outbox): Effect.Effect<void> => {
  const roundTripMs = state.contacts.steadyRoundTripMs(outbox.peer)
  const { settings } = state
  if (roundTripMs === undefined || settings === undefined || roundTripMs <= roundTripMsMax(settings)) return Effect.void
  const measured = { roundTripMs: Math.round(roundTripMs), electionTimeoutMsMin: settings.electionTimeoutMsMin }
  return Effect.flatMap(Clock.currentTimeMillis, (nowMs) =>
    state.isNews(`${outbox.peer} is slow`, "", nowMs)
      ? Effect.annotateLogs(Effect.logWarning(slowLink), { ...annotations(state, outbox), ...measured })
      : Effect.void)
}

/** Sends the queued messages in order, batch by batch, until the connection breaks. */
export const sendAll = Effect.fnUntraced(
  function*(
    state: TransportState,
    outbox: Outbox.Outbox,
    connection: PeerConnection.PeerConnection
  ) {
    const { broken, deliver } = connection
    const notify = Eager.of(connection, "notify")
    const clock = yield* Clock.Clock
    const window = new SendWindow(state.limits)
    const traffic = state.traffic.of(outbox.peer)
    const ask = (messages: ReadonlyArray<Uint8Array>) => {
      const heard = state.contacts.asked(outbox.peer)
      const answered = Effect.onExit(deliver(messages), (exit) =>
        Effect.sync(() => {
          window.answered()
          if (Exit.isFailure(exit)) Deferred.doneUnsafe(broken, Exit.failCause(exit.cause))
          else heard()
          outbox.sender.wake()
        })).pipe(Effect.andThen(() => warnOfSlowLink(state, outbox)), Effect.ignore)
      // Start the fiber immediately, so that frames leave in the order of the batches. Detach the
      // fiber, so that it is never interrupted: an interrupted RPC call spends up to a second
      // trying to send an interrupt message to a peer that may not be listening. Closing the
      // connection ends the call at once instead.
      return Effect.forkDetach(answered, { startImmediately: true })
    }
    const send = (
      frame: ReadonlyArray<Uint8Array>,
      messages: number,
      bytes: number
    ): Effect.Effect<unknown, unknown> => {
      const isAsked = window.add(bytes, monotonicMs(clock))
      state.traffic.sent(traffic, messages, frame)
      return isAsked ? ask(frame) : notify(frame)
    }
    /** The remaining frames of the oversized message at the front of the outbox. */
    let frames: Array<ReadonlyArray<Uint8Array>> = []
    const sendNextFrame = (message: AppendEntries): Effect.Effect<unknown, unknown> => {
      if (frames.length === 0) frames = OversizedEntries.framesOf(message)
      const frame = frames.shift() ?? []
      if (frames.length === 0) outbox.waiting.shift()
      return send(frame, frames.length === 0 ? 1 : 0, countBytes(frame))
    }
    // `Outbox.put` wakes this loop synchronously. So a message can be written while the node's call
    // of `send` is still running, without waiting for another fiber.
    const sendBatches = outbox.sender.run((): Effect.Effect<unknown, unknown> | undefined => {
      if (outbox.waiting.length === 0 || !window.hasRoom || !state.isAdmitted(outbox.peer)) return undefined
      const oversized = outbox.waiting[0]?.oversized
      if (oversized !== undefined) return sendNextFrame(oversized)
      const { bytes, messages } = Outbox.takeBatch(outbox, state.limits.batchBytesMax)
      return send(MessageFrame.pieces(messages), messages.length, bytes)
    })
    return yield* Effect.raceFirst(sendBatches, Deferred.await(broken))
  }
)
