/** A server for programs without Effect. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Option from "effect/Option"
import * as References from "effect/References"
import type { Server as HttpServer } from "node:http"
import { resolve } from "node:path"
import type { Databases } from "../features/sql/model/Options.ts"
import * as DefectReporter from "../layers/http/DefectReporter.ts"
import * as LogLevel from "../layers/http/LogLevel.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import type { KeyValueClient } from "../layers/kv/KeyValueClient.ts"
import { announceStop } from "../layers/storage/wal/DirectoryLock.ts"
import type { Options, StoreLimits } from "../server/Options.ts"
import * as ProgramServers from "../server/ports/ProgramServers.ts"
import * as Server from "../server/Server.ts"
import { invalid } from "../server/ServerError.ts"
import * as ValidValues from "../server/settings/ValidValues.ts"
import * as Logging from "../server/telemetry/Logging.ts"
import type { SettingsError } from "../services/errors/RaftErrors.ts"
import type { PlainMachine } from "../services/named-machines/PlainMachine.ts"
import type { RaftClient } from "../services/RaftClient.ts"
import type { Abortable } from "./Runner.ts"

/**
 * A message of the server, for the program's own log.
 *
 * @category models
 * @since 0.2.0
 */
export interface LogLine {
  readonly level: "debug" | "info" | "warn" | "error"
  readonly message: string
  /** Details, such as the id of the server. */
  readonly fields: Readonly<Record<string, unknown>>
}

/**
 * Options of `serve`. Only `id`, `directory`, and either `peers` or `join` are needed.
 *
 * @category options
 * @since 0.2.0
 */
export interface ServeOptions extends Omit<Options, "archive" | "listen">, StoreLimits, Abortable {
  /**
   * The archive, from which any moment can be restored: a directory, or `s3://BUCKET/PREFIX`. All
   * servers need the same one.
   */
  readonly archive?: string | undefined
  /**
   * Your own state machines beside the key-value store, by name. `titan.machine("orders")` reaches
   * the one that is named `orders`.
   */
  readonly machines?: Readonly<Record<string, PlainMachine>> | undefined
  /** SQL databases beside the store, by name. `titan.database("shop")` reaches one. */
  readonly databases?: Databases | undefined
  /**
   * The address to listen on, as `HOST:PORT`. Default: the one in this server's URL. With `false`,
   * Titan has no port of its own, and an HTTP server of the program passes Titan's requests on with
   * `handler` or `attach`. Several servers then need `tokens` and `tls`.
   */
  readonly listen?: string | false | undefined
  /** Aborts the server's startup. It has no effect on a server that has started. */
  readonly signal?: AbortSignal
  /** Gets the server's messages. Default: prints warnings and errors on stderr. */
  readonly log?: ((line: LogLine) => void) | undefined
  /** The lowest level that is logged. Default: `warn`, or `info` with `log`. */
  readonly logLevel?: LogLevel.Name | undefined
  /** The format of the lines on stderr. It can't be combined with `log`. Default: `logfmt`. */
  readonly logFormat?: Logging.Format | undefined
  /** The URL of an OpenTelemetry collector that receives traces by OTLP over HTTP. */
  readonly otlpEndpoint?: string | undefined
}

/** Options of `serve` with `dataDir`, the name that `titan serve` uses, instead of `directory`. */
export interface WithDataDir extends Omit<ServeOptions, "directory"> {
  readonly dataDir: string
}

/**
 * The properties that `serve` returns in addition to those of a client.
 *
 * @category models
 * @since 0.2.0
 */
export interface EmbeddedServer {
  readonly id: string
  /** The URL at which other servers and clients reach this one. */
  readonly url: string
  /**
   * Answers Titan's requests on an HTTP server of the program, and calls `next` for all others. Use
   * it before anything that reads bodies: `app.use(titan.handler)` with Express, or
   * `createServer((request, response) => titan.handler(request, response, () => …))`.
   *
   * After the first request, it also handles that server's upgrade requests for Titan's
   * connections. If the program listens for upgrades itself, for example with a WebSocket server,
   * use `attach` instead.
   *
   * Without `tokens`, it answers Titan's requests with 403, except `/livez` and `/readyz`.
   */
  readonly handler: ProgramServers.Handler
  /**
   * Answers Titan's requests on an HTTP server of the program, before the program sees them. Use it
   * with frameworks other than Express, such as `titan.attach(fastify.server)`. Throws a
   * `SettingsError` if the server has no `tokens`.
   */
  readonly attach: (server: HttpServer) => void
  /**
   * Resolves when the server has been closed. Rejects if it stops by itself, for example because
   * its disk has failed. A rejection that nobody handles is only logged.
   */
  readonly stopped: Promise<void>
}

const levels: Readonly<Record<string, LogLine["level"]>> = {
  Trace: "debug",
  Debug: "debug",
  Info: "info",
  Warn: "warn"
}

const warnOfLog = (error: unknown): void =>
  process.emitWarning(`the function log of serve has failed: ${String(error)}`)

type ProcessOptions = Pick<ServeOptions, "log" | "logFormat" | "logLevel" | "otlpEndpoint">

export const logging = ({ log, logFormat = "logfmt", logLevel }: ProcessOptions): Layer.Layer<never> => {
  const logger = log === undefined ?
    Logging.printing(logFormat) :
    Logger.make<unknown, void>((line) => {
      const { annotations, cause, message } = Logger.formatStructured.log(line)
      try {
        const logged: unknown = log({
          level: levels[line.logLevel] ?? "error",
          message: [message].flat().map(String).join(" "),
          fields: cause === undefined ? annotations : { ...annotations, cause }
        })
        // The program's `log` may be an async function, whose rejection must not go unhandled.
        if (logged instanceof Promise) logged.catch(warnOfLog)
      } catch (error) {
        // Don't rethrow, because that would stop the part of the server that wrote the line.
        warnOfLog(error)
      }
    })
  return Layer.mergeAll(
    Logger.layer([logger]),
    Layer.succeed(References.MinimumLogLevel, LogLevel.levels[logLevel ?? (log === undefined ? "warn" : "info")]),
    DefectReporter.layer
  )
}

const report = (error: Server.Failure) =>
  Effect.annotateLogs(Effect.logError("this program's server has stopped"), { problem: error.message })

const wordProblem = (name: string, given: string | undefined, words: ReadonlyArray<string>): string | undefined =>
  given === undefined || words.includes(given)
    ? undefined
    : `${name}: expected ${ValidValues.oneOf(words)}, but it is ${Arguments.shown(given)}`

export const logProblem = ({ log, logFormat, logLevel }: ProcessOptions): string | undefined => {
  if (log !== undefined && typeof log !== "function") return "log: must be a function"
  if (log !== undefined && logFormat !== undefined) return "logFormat: not possible with log, which gets objects"
  return wordProblem("logLevel", logLevel, LogLevel.names) ?? wordProblem("logFormat", logFormat, Logging.formats)
}

/**
 * Refuses `config` and `printConfig`, which only say how the command `titan` reads its settings.
 */
const commandProblem = (options: object): string | undefined => {
  const name = ["config", "printConfig"].find((one) => Reflect.get(options, one) !== undefined)
  return name && `${name}: only the command titan serve has this; in a program, give the settings as options`
}

/**
 * Returns the layer that exports traces to `endpoint`. Its code is imported dynamically, because
 * only a server with `otlpEndpoint` needs it.
 */
const tracing = async (id: string, endpoint: string): Promise<Layer.Layer<never, SettingsError>> => {
  const Tracing = await import("../server/telemetry/Tracing.ts")
  const url = Option.some(String(endpoint))
  return Layer.unwrap(Effect.map(Tracing.checkEndpoint(url, "otlpEndpoint"), () => Tracing.layer(id, url)))
}

/** Starts a server. Resolves when it listens. */
export const start = async (options: ServeOptions | WithDataDir): Promise<{
  readonly runtime: ManagedRuntime.ManagedRuntime<KeyValueClient | RaftClient, unknown>
  readonly server: EmbeddedServer
  /** Tells a process that waits for the data directory that this server is closing. */
  readonly onClosing: () => void
}> => {
  const problem = Arguments.options(options) ?? logProblem(options) ?? commandProblem(options)
  if (problem !== undefined) throw invalid(problem)
  const { listen, log, logFormat, logLevel, otlpEndpoint, signal, ...others } = options
  signal?.throwIfAborted()
  const programServers = new ProgramServers.ProgramServers({
    isOnly: listen === false,
    hasTls: Boolean(options.tls ?? options.tlsCert),
    hasTokens: Boolean(options.tokens),
    allowPlaintext: (options.allowPlaintext ?? options.allowPlaintextFromAnywhere) === true
  })
  // The cast is safe: the layer's type requires `directory`, but it accepts `dataDir` too.
  const layer = Server.layer({ ...others as Options, listen: listen === false ? undefined : listen }).pipe(
    Layer.provide(ProgramServers.layer(programServers)),
    Layer.provideMerge(otlpEndpoint === undefined ? Layer.empty : await tracing(options.id, otlpEndpoint)),
    Layer.provideMerge(logging({ log, logFormat, logLevel }))
  )
  const runtime = ManagedRuntime.make(layer)
  const started = await runtime.runPromiseExit(Server.Server, signal === undefined ? {} : { signal })
  if (Exit.isFailure(started)) {
    await runtime.dispose()
    throw Cause.hasInterruptsOnly(started.cause) && signal !== undefined ? signal.reason : Cause.squash(started.cause)
  }
  const { id, running, url } = started.value
  const { attach, handler } = programServers
  const stopped = runtime.runPromiseExit(Effect.tapError(running, report)).then((ended) => {
    if (Exit.isFailure(ended) && !Cause.hasInterruptsOnly(ended.cause)) throw Cause.squash(ended.cause)
    return runtime.dispose()
  })
  stopped.catch(() => {})
  const directory = resolve(String((options as ServeOptions).directory ?? (options as WithDataDir).dataDir))
  return { runtime, server: { id, url, handler, attach, stopped }, onClosing: () => announceStop(directory) }
}
