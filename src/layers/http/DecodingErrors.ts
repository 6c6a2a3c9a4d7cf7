/** Keeps a caller's malformed messages out of the server's log. */
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"

/**
 * Effect 4.2.3 logs this text for each malformed RPC message. It has no option to turn that off,
 * and no tag on the entry, so the filter matches the text.
 */
const line = "Error decoding RPC message"

const filtered = (loggers: ReadonlySet<Logger.Logger<unknown, unknown>>): Logger.Logger<unknown, void> =>
  Logger.make((entry) => {
    if (Array.isArray(entry.message) && entry.message[0] === line) return
    for (const logger of loggers) logger.log(entry)
  })

/**
 * Runs `serve` without logging decoding errors. The client that sent the message still gets them.
 */
export const unlogged = <A, E, R>(serve: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Effect.updateService(serve, Logger.CurrentLoggers, (loggers) => new Set([filtered(loggers)]))
