/**
 * Sends traces of requests and commands to an OpenTelemetry collector, by OTLP over HTTP. The
 * standard environment variables apply, such as `OTEL_EXPORTER_OTLP_ENDPOINT`,
 * `OTEL_EXPORTER_OTLP_HEADERS`, `OTEL_SERVICE_NAME` and `OTEL_TRACES_SAMPLER`. Without an endpoint
 * no span is ever created.
 */
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as FetchHttpClient from "effect/http/FetchHttpClient"
import * as HttpClient from "effect/http/HttpClient"
import * as Layer from "effect/Layer"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"
import * as OtlpTracer from "effect/observability/OtlpTracer"
import * as Option from "effect/Option"
import * as References from "effect/References"
import type { NodeId } from "../../domain/NodeId.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { Tracing } from "../../services/RaftNode.ts"
import { version } from "../../services/status/ServerStatus.ts"
import { invalid } from "../ServerError.ts"
import * as TracingEnvironment from "./TracingEnvironment.ts"

type Environment = TracingEnvironment.Environment

/**
 * Returns the message of the last error in the chain of causes. It usually comes from the operating
 * system, such as `connect ECONNREFUSED 127.0.0.1:4318`.
 */
const innermost = (error: Error): string => error.cause instanceof Error ? innermost(error.cause) : error.message

/**
 * Logs a warning when traces don't reach the collector, and no further one until a request
 * succeeds.
 */
const reportingFailures = (id: NodeId) =>
  Layer.effect(
    HttpClient.HttpClient,
    Effect.map(HttpClient.HttpClient, (client) => {
      let isReported = false
      const report = (problem: string) =>
        Effect.suspend(() => {
          if (isReported) return Effect.void
          isReported = true
          const line = Effect.logWarning("cannot send traces to the collector; waiting traces are dropped")
          return Effect.annotateLogs(line, { node: id, problem })
        })
      return client.pipe(
        HttpClient.filterStatusOk,
        HttpClient.tap(() => Effect.sync(() => void (isReported = false))),
        HttpClient.tapError(({ reason }) => report(innermost(reason)))
      )
    })
  )

/** Turns tracing off. That also saves the cost of a sampling decision for each span. */
const off = Layer.succeed(References.TracerEnabled, false)

const isOn = (env: Environment): boolean =>
  TracingEnvironment.endpoints.some((name) => env[name] !== undefined) && env["OTEL_SDK_DISABLED"] !== "true" &&
  (env["OTEL_TRACES_EXPORTER"] ?? "otlp").includes("otlp")

const isJson = (env: Environment): boolean =>
  (env["OTEL_EXPORTER_OTLP_TRACES_PROTOCOL"] ?? env["OTEL_EXPORTER_OTLP_PROTOCOL"]) === "http/json"

/**
 * Warns about invalid variables. They count as unset, so that they don't keep a server from
 * starting.
 */
const warned = (id: NodeId, problems: ReadonlyArray<string>) =>
  Layer.effectDiscard(Effect.forEach(problems, (problem) =>
    Effect.annotateLogs(
      Effect.logWarning("ignored an OpenTelemetry variable with an invalid value"),
      { node: id, problem }
    ), { discard: true }))

/** Checks the URL of the collector. `name` is the setting to name in the error message. */
export const checkEndpoint = (endpoint: Option.Option<string>, name: string): Effect.Effect<void, SettingsError> => {
  const problem = Option.isSome(endpoint) ? TracingEnvironment.endpointProblem(endpoint.value) : undefined
  return problem === undefined ? Effect.void : Effect.fail(invalid(`${name}: ${problem}`))
}

/**
 * Exports traces if an endpoint is set. `endpoint` must be valid, and takes precedence over the
 * environment.
 */
export const layer = (
  id: NodeId,
  endpoint: Option.Option<string>,
  environment: Environment = process.env
): Layer.Layer<never> => {
  const { env, problems } = TracingEnvironment.read(environment, Option.getOrUndefined(endpoint))
  if (!isOn(env)) return Layer.merge(off, warned(id, problems))
  const exporter = OtlpTracer.layerFromConfig({
    resource: { serviceVersion: version, attributes: { "service.instance.id": id } }
  }).pipe(
    Layer.provide([
      Layer.provide(reportingFailures(id), FetchHttpClient.layer),
      isJson(env) ? OtlpSerialization.layerJson : OtlpSerialization.layerProtobuf,
      ConfigProvider.layer(ConfigProvider.fromEnvRecord(env))
    ])
  )
  return Layer.mergeAll(exporter, Layer.succeed(Tracing, true), warned(id, problems))
}
