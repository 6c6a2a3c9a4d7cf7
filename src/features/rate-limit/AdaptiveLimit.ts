/**
 * A rate limit that is learned from the responses of a server. After a 429 response, all requests
 * wait for the time in `Retry-After`. The number of requests that then succeed until the next 429
 * becomes the limit.
 */
import * as Duration from "effect/Duration"
import type { AdaptiveConsumeResult, AdaptiveFeedbackOptions } from "effect/persistence/RateLimiter"
import type { Present, Step } from "../expiring-state/TimedStates.ts"
import { graceMs, windowMsMax } from "./Limits.ts"

/**
 * The state of an adaptive limit. `epoch` numbers the phases, so that a late response to a request
 * from an earlier phase has no effect.
 */
export type Phase =
  | { readonly phase: "cooldown"; readonly epoch: number; readonly untilMs: number }
  | { readonly phase: "learning"; readonly epoch: number; readonly sinceMs: number; readonly taken: number }
  | {
    readonly phase: "learned"
    readonly epoch: number
    /** The tokens that the server accepts in `windowMs`. */
    readonly limit: number
    readonly windowMs: number
    readonly taken: number
    /** The time at which all taken tokens are refilled. */
    readonly refilledMs: number
  }

const bounded = (ms: number): number => ms > 0 ? Math.min(ms, windowMsMax) : 1

const delayed = ({ epoch, phase }: Phase, delayMs = 0): AdaptiveConsumeResult => ({
  delay: delayMs <= 0 ? Duration.zero : Duration.millis(delayMs),
  epoch,
  phase
})

/** Takes tokens in a learned phase. Beyond the limit, the caller waits for a later window. */
const takeLearned = (
  state: Extract<Phase, { readonly phase: "learned" }>,
  tokens: number,
  { expiresMs, nowMs }: Present<Phase>
): Step<Phase, AdaptiveConsumeResult> => {
  const refillMs = state.windowMs / state.limit
  const isRefilled = state.refilledMs <= nowMs
  const taken = (isRefilled ? 0 : state.taken) + tokens
  const refilledMs = (isRefilled ? nowMs : state.refilledMs) + refillMs * tokens
  const elapsedMs = taken * refillMs - (refilledMs - nowMs)
  const delayMs = Math.floor((taken - 1) / state.limit) * state.windowMs - elapsedMs
  return { result: delayed(state, delayMs), next: { state: { ...state, taken, refilledMs }, expiresMs } }
}

export const consume =
  (tokens: number, fallbackWindowMs: number) => (present: Present<Phase>): Step<Phase, AdaptiveConsumeResult> => {
    const { expiresMs, nowMs, state } = present
    if (state === undefined) return { result: { delay: Duration.zero, epoch: 0, phase: "inactive" } }
    switch (state.phase) {
      case "cooldown": {
        if (state.untilMs > nowMs) return { result: delayed(state, state.untilMs - nowMs) }
        const learning: Phase = { phase: "learning", epoch: state.epoch + 1, sinceMs: nowMs, taken: tokens }
        return {
          result: delayed(learning),
          next: { state: learning, expiresMs: nowMs + fallbackWindowMs + graceMs }
        }
      }
      case "learning":
        return { result: delayed(state), next: { state: { ...state, taken: state.taken + tokens }, expiresMs } }
      case "learned":
        return takeLearned(state, tokens, present)
    }
  }

const cooldown = (epoch: number, untilMs: number): Step<Phase, void> => ({
  result: undefined,
  next: { state: { phase: "cooldown", epoch, untilMs }, expiresMs: untilMs + graceMs }
})

/**
 * Updates the limit after a 429 response. `retryAfterMs` is the time in its `Retry-After` header.
 */
export const reject =
  ({ epoch, tokens }: Pick<AdaptiveFeedbackOptions, "epoch" | "tokens">, retryAfterMs: number) =>
  ({ nowMs, state }: Present<Phase>): Step<Phase, void> => {
    const untilMs = nowMs + bounded(retryAfterMs)
    if ((state?.epoch ?? 0) !== epoch) return { result: undefined }
    if (state?.phase === "cooldown") return cooldown(epoch, Math.max(state.untilMs, untilMs))
    const accepted = state?.phase === "learning" ? state.taken - tokens : 0
    if (state?.phase !== "learning" || accepted <= 0) return cooldown(epoch, untilMs)
    const windowMs = bounded(untilMs - state.sinceMs)
    const learned: Phase = {
      phase: "learned",
      epoch: epoch + 1,
      limit: accepted,
      windowMs,
      taken: accepted,
      refilledMs: state.sinceMs + windowMs
    }
    return { result: undefined, next: { state: learned, expiresMs: nowMs + windowMs + graceMs } }
  }
