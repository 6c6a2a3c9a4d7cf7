/** Tests the configuration of traces, and the log lines about traces that can't be sent. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as OtlpResource from "effect/observability/OtlpResource"
import * as Option from "effect/Option"
import * as Tracer from "effect/Tracer"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { invalidSettings } from "../../../src/cli/ExitCodes.ts"
import * as Tracing from "../../../src/server/telemetry/Tracing.ts"
import * as TracingEnvironment from "../../../src/server/telemetry/TracingEnvironment.ts"
import { takeLine, withLog } from "../../layers/peerNode.ts"

describe("OpenTelemetry variables", () => {
  const endpoint = { OTEL_EXPORTER_OTLP_ENDPOINT: "http://127.0.0.1:1" }

  it.live("are ignored with a warning if they are invalid, and the server still starts", () =>
    Effect.gen(function*() {
      const wrong = {
        OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: "localhost:4318",
        OTEL_EXPORTER_OTLP_HEADERS: "authorization",
        OTEL_EXPORTER_OTLP_PROTOCOL: "grpc",
        OTEL_EXPORTER_OTLP_COMPRESSION: "zstd",
        OTEL_EXPORTER_OTLP_TIMEOUT: "10s",
        OTEL_BSP_EXPORT_TIMEOUT: "-1",
        OTEL_BSP_SCHEDULE_DELAY: "soon",
        OTEL_BSP_MAX_EXPORT_BATCH_SIZE: "0",
        OTEL_RESOURCE_ATTRIBUTES: "a=%zz",
        OTEL_BSP_MAX_QUEUE_SIZE: "many",
        OTEL_SDK_DISABLED: "yes",
        OTEL_TRACES_EXPORTER: "otpl",
        OTEL_TRACES_SAMPLER: "often",
        OTEL_TRACES_SAMPLER_ARG: "50%"
      }
      const { env, problems } = TracingEnvironment.read({ ...endpoint, ...wrong }, undefined)
      assert.deepStrictEqual(env, { ...endpoint, OTEL_SERVICE_NAME: "titan", OTEL_TRACES_EXPORTER: "otlp" })
      assert.deepStrictEqual(problems.map((problem) => problem.split(" ", 1)[0]), Object.keys(wrong))
      yield* withLog((lines) =>
        Effect.gen(function*() {
          const text = "ignored an OpenTelemetry variable with an invalid value"
          assert.strictEqual((yield* takeLine(lines, "n1", text)).level, "Warn")
        }).pipe(Effect.provide(Tracing.layer("n1", Option.none(), { ...endpoint, ...wrong })))
      )
    }))

  it("count as unset if they are empty", () => {
    const empty = {
      OTEL_TRACES_SAMPLER: "",
      OTEL_BSP_SCHEDULE_DELAY: " ",
      OTEL_SERVICE_NAME: "",
      OTEL_SDK_DISABLED: ""
    }
    assert.deepStrictEqual(TracingEnvironment.read(empty, undefined), {
      env: { OTEL_SERVICE_NAME: "titan", OTEL_TRACES_EXPORTER: "otlp" },
      problems: []
    })
  })

  it.live("set the service name by OTEL_SERVICE_NAME or the percent-decoded attribute service.name", () =>
    Effect.gen(function*() {
      const nameOf = (environment: Record<string, string>) =>
        Effect.map(
          Effect.provide(
            OtlpResource.fromConfig(),
            ConfigProvider.layer(ConfigProvider.fromEnvRecord(TracingEnvironment.read(environment, undefined).env))
          ),
          OtlpResource.serviceNameUnsafe
        )
      const attributes = { OTEL_RESOURCE_ATTRIBUTES: "team=a%2Cb, service%2Ename=key%20value" }
      assert.strictEqual(yield* nameOf(attributes), "key value")
      assert.strictEqual(yield* nameOf({ ...attributes, OTEL_SERVICE_NAME: "orders" }), "orders")
      assert.strictEqual(yield* nameOf({ OTEL_RESOURCE_ATTRIBUTES: "team=a" }), "titan")
    }))
})

/** Starts a collector that answers every request with `status`. */
const collector = (status: number) =>
  Effect.acquireRelease(
    Effect.callback<{ readonly url: string; readonly close: () => void }>((resume) => {
      // A connection in the client's pool would outlast the collector, and give another error.
      const server = createServer((_, response) => void response.writeHead(status, { connection: "close" }).end())
      server.listen(0, "127.0.0.1", () => {
        const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
        resume(Effect.succeed({ url, close: () => void server.close().closeAllConnections() }))
      })
    }),
    ({ close }) => Effect.sync(close)
  )

describe("the sampler", () => {
  const sampled = (environment: Record<string, string>, options: Tracer.SpanOptions = { root: true }) =>
    Effect.replicateEffect(Effect.makeSpan("a", options), 800).pipe(
      Effect.provide(
        Tracing.layer("n1", Option.some("http://127.0.0.1:1"), { OTEL_BSP_EXPORT_TIMEOUT: "1", ...environment })
      )
    )

  it.live("decides once for each trace", () =>
    Effect.gen(function*() {
      for (const name of ["traceidratio", "parentbased_traceidratio"]) {
        const spans = yield* sampled({ OTEL_TRACES_SAMPLER: name, OTEL_TRACES_SAMPLER_ARG: "0.5" })
        // Half of them on average. A second decision would leave a quarter, and 300 are more than
        // five standard deviations from both.
        assert.isAbove(spans.filter((span) => span.sampled).length, 300)
      }
    }))

  it.live("follows the decision of a caller only if its name begins with parentbased", () =>
    Effect.gen(function*() {
      const parent = Tracer.externalSpan({ traceId: "1".repeat(32), spanId: "1".repeat(16), sampled: true })
      for (const [name, expected] of [["parentbased_always_off", true], ["always_off", false]] as const) {
        const [span] = yield* sampled({ OTEL_TRACES_SAMPLER: name }, { parent })
        assert.strictEqual(span?.sampled, expected, name)
      }
    }))

  it.live("starts with every spelling of a ratio", () =>
    Effect.forEach(
      [".5", "1.", "+0.5", "1e-9", "0x1"],
      (ratio) => sampled({ OTEL_TRACES_SAMPLER: "traceidratio", OTEL_TRACES_SAMPLER_ARG: ratio })
    ))

  it.live("keeps all traces by default, and none with always_off", () =>
    Effect.gen(function*() {
      assert.isTrue((yield* sampled({})).every((span) => span.sampled))
      assert.isFalse((yield* sampled({ OTEL_TRACES_SAMPLER: "always_off" })).some((span) => span.sampled))
    }))
})

describe("traces that cannot be sent", () => {
  const said = (url: string) =>
    withLog((lines) =>
      Effect.gen(function*() {
        yield* Effect.withSpan(Effect.void, "a")
        const text = "cannot send traces to the collector; waiting traces are dropped"
        const { annotations, level } = yield* takeLine(lines, "n1", text)
        assert.strictEqual(level, "Warn")
        return String(annotations["problem"])
      }).pipe(Effect.provide(Tracing.layer("n1", Option.some(url), { OTEL_BSP_SCHEDULE_DELAY: "5" })))
    )

  it.live("are reported in the log with the collector's answer or the connection error", () =>
    Effect.gen(function*() {
      const { close, url } = yield* collector(404)
      assert.match(yield* said(url), /404.*v1\/traces/)
      close()
      assert.match(yield* said(url), /ECONNREFUSED/)
    }))

  it.effect("are prevented by refusing a collector URL with a password, which the error does not repeat", () =>
    Effect.gen(function*() {
      const endpoint = Option.some("http://me:very-secret@127.0.0.1:4318")
      const { exitCode, message } = invalidSettings(
        yield* Effect.flip(Tracing.checkEndpoint(endpoint, "--otlp-endpoint"))
      )
      assert.strictEqual(exitCode, 2)
      assert.include(message, "OTEL_EXPORTER_OTLP_HEADERS")
      assert.notInclude(message, "very-secret")
    }))
})
