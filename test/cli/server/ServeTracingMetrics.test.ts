/**
 * Tests the traces, metrics and log lines of two servers, with real processes.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { send } from "../../layers/httpRequests.ts"
import * as Titan from "../titan.ts"

interface Span {
  readonly traceId: string
  readonly spanId: string
  readonly parentSpanId?: string
  readonly name: string
  readonly startTimeUnixNano: string
  readonly endTimeUnixNano: string
}

interface Traces {
  readonly resourceSpans: ReadonlyArray<{ readonly scopeSpans: ReadonlyArray<{ readonly spans: ReadonlyArray<Span> }> }>
}

/** An OpenTelemetry collector that stores all spans. */
const collector = Effect.gen(function*() {
  const spans: Array<Span> = []
  const server = createServer((request, response) => {
    let body = ""
    request.setEncoding("utf8").on("data", (text: string) => void (body += text)).on("end", () => {
      const { resourceSpans }: Traces = JSON.parse(body)
      spans.push(...resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap((scope) => scope.spans)))
      response.writeHead(200, { "content-type": "application/json" }).end("{}")
    })
  })
  yield* Effect.acquireRelease(
    Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void))),
    () => Effect.sync(() => server.close().closeAllConnections())
  )
  return { spans, url: `http://127.0.0.1:${(server.address() as AddressInfo).port}` }
})

const until = <A>(look: Effect.Effect<A, Error>, isSo: (a: A) => boolean) =>
  Effect.repeat(look, { until: isSo, schedule: Schedule.spaced("50 millis") })

it.live(
  "a traced write has spans from the request to the state machine; the log has lines for elections and none for requests",
  () =>
    Effect.gen(function*() {
      const { spans, url: endpoint } = yield* collector
      const port = yield* Titan.freePorts(2)
      const urls = [port, port + 1].map((one) => `http://127.0.0.1:${one}`)
      const peers = urls.flatMap((url, i) => ["--peer", `n${i + 1}=${url}`])
      const env = {
        OTEL_EXPORTER_OTLP_PROTOCOL: "http/json",
        OTEL_BSP_SCHEDULE_DELAY: "50",
        // Requests without a trace of their own get none.
        OTEL_TRACES_SAMPLER: "parentbased_always_off"
      }
      const telling = ["--log-format", "json", "--log-level", "debug", "--otlp-endpoint", endpoint]
      const servers = yield* Effect.forEach(
        ["n1", "n2"],
        (id) =>
          Effect.flatMap(
            Titan.directory,
            (path) =>
              Titan.start(["serve", "--id", id, ...peers, "--data-dir", path, ...Titan.patient, ...telling], { env })
          )
      )
      const roles = Effect.forEach(urls, (url) => Effect.map(send(`${url}/metrics`), ({ body }) => body.toString()))
      const leads = /titan_raft_role\{role="leader"\} 1/
      yield* Effect.forEach(servers, ({ printed }) => printed(/"listening"/))
      const metrics = yield* until(roles, (all) => all.some((text) => leads.test(text)))
      const leader = metrics.findIndex((text) => leads.test(text))

      const traceId = "4bf92f3577b34da6a3ce929d0e0e4736"
      const parentId = "00f067aa0ba902b7"
      const put = (headers: Record<string, string>) => send(`${urls[leader]}/v1/kv/a`, "PUT", Buffer.from("1"), headers)
      yield* put({})
      assert.strictEqual((yield* put({ traceparent: `00-${traceId}-${parentId}-01` })).status, 200)
      yield* until(Effect.sync(() => spans), (all) => all.filter(({ name }) => name.startsWith("titan.")).length >= 5)
      // The span of the request ends last, and may be sent in a later batch.
      yield* until(Effect.sync(() => spans), (all) => all.some(({ parentSpanId }) => parentSpanId === parentId))
      const find = (name: string) => spans.find((span) => span.name === name) ?? assert.fail(`no span ${name}`)
      const whole = find("titan.propose")
      const request = spans.find(({ spanId }) => spanId === whole.parentSpanId)
      assert.deepInclude(request, { traceId, parentSpanId: parentId })
      const parts = ["titan.append", "titan.replicate", "titan.commit", "titan.apply"].map(find)
      for (const part of parts) {
        assert.deepInclude(part, { traceId, parentSpanId: whole.spanId })
        assert.isAtLeast(Number(BigInt(part.endTimeUnixNano) - BigInt(part.startTimeUnixNano)), 0, part.name)
      }
      assert.deepStrictEqual(spans.filter((span) => span.traceId !== traceId), [])

      const after = (yield* roles)[leader] ?? ""
      assert.match(after, /titan_rpc_connected\{peer="n[12]"\} 1/)
      assert.match(after, /titan_rpc_sent_bytes_total\{peer="n[12]"\} [1-9]/)
      assert.match(after, /titan_rpc_received_messages_total\{peer="n[12]"\} [1-9]/)
      assert.match(after, /titan_proposal_duration_seconds_count 2/)
      assert.match(after, /titan_wal_fsync_duration_seconds_count [1-9]/)

      servers[leader]?.process.kill("SIGTERM")
      const { stderr } = yield* servers[leader]?.ended ?? assert.fail("there is no leader")
      const lines = stderr.trim().split("\n").map((line) => JSON.parse(line) as { readonly message: unknown })
      const messages = lines.map(({ message }) => String(message))
      assert.includeMembers(messages, ["stands for election", "leads the cluster", "stopping"])
      assert.notMatch(stderr, /\/v1\/kv|PUT|\/metrics/)
    }),
  60_000
)
