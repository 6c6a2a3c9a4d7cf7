/**
 * Keeps one peer connected for as long as it has an address: tries all its addresses one after the
 * other, then waits, and starts over.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Backoff from "../../../services/time/Backoff.ts"
import type * as Outbox from "../messages/Outbox.ts"
import type { TransportState } from "../TransportState.ts"
import { attempt } from "./ConnectionAttempt.ts"

/**
 * Connects to the peer again and again. Returns when the peer has no address left, or is not a
 * member and cannot be reached.
 */
export const keepConnected = Effect.fnUntraced(function*(state: TransportState, outbox: Outbox.Outbox) {
  const { addresses } = state
  const { peer } = outbox
  let pauses = 0
  /** Addresses that have failed since the last wait. */
  const tried = new Set<string>()
  for (;;) {
    const urls = addresses.all(peer)
    const url = urls.find((one) => !tried.has(one))
    if (url === undefined) return
    const { refusedRetryMs, retryMsMax, retryMsMin } = state.limits
    if (urls[0] !== outbox.first) pauses = 0
    outbox.first = urls[0]
    outbox.url = url
    outbox.moved.closeUnsafe()
    outbox.retryNow.closeUnsafe()
    const { isSteady, refusal, wasConnected } = yield* attempt(state, outbox, url)
    tried.add(url)
    const isOver = wasConnected || addresses.all(peer).every((one) => tried.has(one))
    if (isOver || refusal?.reason === "CallerDisk") yield* state.onFailure(peer, refusal)
    if (!isOver) continue
    const isWanted = wasConnected || addresses.unreachable(peer)
    tried.clear()
    if (isSteady) pauses = 0
    // Wait before giving up too. Otherwise each message from the peer would start a new call.
    const delayMs = isWanted ? Backoff.pauseMs({ firstMs: retryMsMin, longestMs: retryMsMax }, pauses++) : retryMsMax
    const jitter = yield* Random.nextBetween(0.75, 1.25)
    const pauseMs = jitter * (refusal === undefined ? delayMs : refusedRetryMs)
    const isWoken = Option.isSome(yield* Effect.timeoutOption(outbox.retryNow.await, pauseMs))
    if (!isWanted && !isWoken && !addresses.isMember(peer)) return
  }
})
