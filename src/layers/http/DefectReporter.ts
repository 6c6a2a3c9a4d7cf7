/**
 * Logs defects of RPC and HTTP handlers. Effect's servers only fail the call and keep the
 * connection, so without this module nobody would notice the bug. It logs at most one line per
 * second, because a client that triggers a defect may do so again and again.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import type * as Layer from "effect/Layer"
import { isBroken } from "./WebSocketRoute.ts"

const lineMs = 1000

/**
 * A connection that breaks during a handler is not a bug. Neither is an HTTP response, which Effect
 * adds to the cause of a handler that failed or was interrupted.
 */
const isExpected = (defect: unknown): boolean => isBroken(defect) || HttpServerResponse.isHttpServerResponse(defect)

const make = (): ErrorReporter.ErrorReporter => {
  let lastMs = -Infinity
  let others = 0
  return {
    [ErrorReporter.TypeId]: ErrorReporter.TypeId,
    report: ({ cause, fiber, timestamp }) => {
      const died = cause.reasons.filter(Cause.isDieReason)
      if (died.every(({ defect }) => isExpected(defect))) return
      const nowMs = Number(timestamp) / 1e6
      if (nowMs - lastMs < lineMs) return void others++
      const said = Effect.annotateLogs(Effect.logError("a call has ended with a defect", cause), {
        problem: String(Cause.squash(cause)).slice(0, 1000),
        ...(others === 0 ? {} : { others })
      })
      lastMs = nowMs
      others = 0
      Effect.runForkWith(fiber.context)(said)
    }
  }
}

export const layer: Layer.Layer<never> = ErrorReporter.layer([Effect.sync(make)])
