/**
 * The lowest level of log lines that are written, and the route that changes it while a server
 * runs: `GET` and `PUT /v1/log-level`.
 *
 * ```sh
 * curl -X PUT -d debug http://127.0.0.1:7101/v1/log-level
 * ```
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as LogLevel from "effect/LogLevel"
import * as References from "effect/References"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import * as RequestBody from "./RequestBody.ts"

/** The names that operators use. The first one is the default. */
export const names = ["info", "debug", "trace", "warn", "error", "none"] as const
export type Name = (typeof names)[number]

/** Effect's level for each name. */
export const levels = {
  trace: "Trace",
  debug: "Debug",
  info: "Info",
  warn: "Warn",
  error: "Error",
  none: "None"
} as const satisfies Record<Name, LogLevel.LogLevel>

interface Threshold {
  name: Name
}

const Threshold = Context.Reference<Threshold>("titan/layers/LogLevel/Threshold", {
  defaultValue: () => ({ name: "info" })
})

/**
 * Writes lines of the level `initial` or higher with `logger`, until the route sets another level.
 */
export const layerLogger = (logger: Logger.Logger<unknown, unknown>, initial: Name): Layer.Layer<never> => {
  const threshold: Threshold = { name: initial }
  const gated = Logger.make<unknown, void>((line) => {
    if (LogLevel.isGreaterThanOrEqualTo(line.logLevel, levels[threshold.name])) logger.log(line)
  })
  return Layer.mergeAll(
    Logger.layer([gated]),
    Layer.succeed(Threshold, threshold),
    // A fiber keeps the minimum level that it began with. So let all lines through here, and filter
    // them in `gated`, whose level can change.
    Layer.succeed(References.MinimumLogLevel, "All")
  )
}

const bodyBytesMax = 64

const answer = ({ name }: Threshold) => HttpServerResponse.jsonUnsafe({ level: name })

/**
 * The route, for `HttpRouter.serve`. It needs `layerLogger`. If tokens are in use, changing the
 * level takes the role `admin`.
 */
export const layer: Layer.Layer<never, never, HttpRouter.HttpRouter> = Layer.effectDiscard(Effect.gen(function*() {
  const router = yield* HttpRouter.HttpRouter
  const threshold = yield* Threshold
  yield* router.add("GET", "/v1/log-level", Effect.sync(() => answer(threshold)))
  yield* router.add(
    "PUT",
    "/v1/log-level",
    Effect.gen(function*() {
      const body = yield* Effect.orDie(RequestBody.read(yield* HttpServerRequest.HttpServerRequest, bodyBytesMax))
      if (body._tag === "NoLength") {
        return ErrorResponse.json({ _tag: "LengthRequired", message: RequestBody.noLength, outcome: "not-applied" })
      }
      const asked = body._tag === "Read" ? new TextDecoder().decode(body.bytes).trim().toLowerCase() : ""
      const name = names.find((one) => one === asked)
      if (name === undefined) {
        const message = `body: expected one of ${names.join(", ")}`
        return ErrorResponse.json({ _tag: "BadRequest", message, outcome: "not-applied" })
      }
      const before = threshold.name
      threshold.name = name
      if (name !== before) {
        yield* Effect.annotateLogs(Effect.logWarning("the log level was changed"), { before, level: name })
      }
      return answer(threshold)
    })
  )
}))
