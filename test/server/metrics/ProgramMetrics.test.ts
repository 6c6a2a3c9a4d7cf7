/** Tests Titan's metrics beside those of a program. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpClient from "effect/http/HttpClient"
import * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Layer from "effect/Layer"
import * as Metric from "effect/Metric"
import * as OtlpMetrics from "effect/observability/OtlpMetrics"
import * as OtlpSerialization from "effect/observability/OtlpSerialization"
import * as TestClock from "effect/testing/TestClock"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as ProgramMetrics from "../../../src/server/metrics/ProgramMetrics.ts"
import * as Server from "../../../src/server/Server.ts"
import { send } from "../../layers/httpRequests.ts"
import { single } from "../singleServer.ts"

const isolated = Effect.provideServiceEffect(Metric.MetricRegistry, Effect.sync(() => new Map()))

/** Returns the metrics that an exporter sends when it closes. */
const exported = Effect.gen(function*() {
  let sent: OtlpMetrics.MetricsData | undefined
  const client = HttpClient.make((request) => {
    if (request.body._tag === "Uint8Array") sent = JSON.parse(new TextDecoder().decode(request.body.body))
    return Effect.succeed(HttpClientResponse.fromWeb(request, new Response()))
  })
  yield* OtlpMetrics.layer({ url: "http://collector.invalid", resource: { serviceName: "shop" } }).pipe(
    Layer.provide([OtlpSerialization.layerJson, Layer.succeed(HttpClient.HttpClient, client)]),
    Layer.build,
    Effect.scoped
  )
  return sent?.resourceMetrics[0]?.scopeMetrics[0]?.metrics ?? []
})

it.live("/metrics has the program's metrics, and every name once", () =>
  Effect.gen(function*() {
    const options = yield* single
    yield* Layer.build(Server.layer({ ...options, shareMetrics: true }))
    yield* Metric.update(Metric.counter("orders_total"), 3)
    yield* Metric.update(Metric.counter("titan.raft.term"), 1)
    const lines = (yield* send(`${options.peers.n1}/metrics`)).body.toString().split("\n")
    assert.include(lines, "orders_total 3")
    assert.lengthOf(lines.filter((line) => line.startsWith("titan_raft_term")), 1)
  }).pipe(isolated))

it.live("a server shares no metrics unless the program asks for that", () =>
  Effect.gen(function*() {
    const options = yield* single
    yield* Layer.build(Server.layer(options))
    yield* Metric.update(Metric.counter("orders_total"), 3)
    assert.notInclude((yield* send(`${options.peers.n1}/metrics`)).body.toString(), "orders_total")
    assert.lengthOf(yield* Metric.snapshot, 1)
  }).pipe(isolated))

it.live("OtlpMetrics exports a server's metrics until it stops", () =>
  Effect.gen(function*() {
    const writing = KeyValueClient.use((store) => store.put("a", "1"))
    const metrics = yield* Effect.provide(
      Effect.andThen(writing, exported),
      Server.layer({ ...yield* single, shareMetrics: true })
    )
    const named = (name: string) => metrics.find((one) => one.name === name)
    assert.isTrue(named("titan_raft_elections_total")?.sum?.isMonotonic)
    const roles = named("titan_raft_role")?.gauge?.dataPoints ?? []
    assert.lengthOf(roles, 4)
    assert.deepStrictEqual(roles[0]?.attributes.map(({ key }) => key), ["cluster", "node", "role"])
    const histograms = metrics.flatMap(({ histogram }) => histogram?.dataPoints ?? [])
    assert.isTrue(histograms.some(({ count }) => Number(count) > 0))
    for (const { bucketCounts = [] } of histograms) assert.isAtLeast(Math.min(...bucketCounts), 0)
    assert.isEmpty(yield* Metric.snapshot)
  }).pipe(isolated))

it.live("the registry is refreshed, and queues are read only after an export", () =>
  Effect.gen(function*() {
    const server = yield* Layer.build(Server.layer(yield* single))
    let readings = 0
    let workloads = 0
    const eventLoop = { delay: () => ({ median: 0, p99: 0, max: 0 }), blocked: () => ++readings }
    const workload = Effect.sync(() => void workloads++)
    const refreshed = (times: number) => Effect.repeat(TestClock.adjust(5000), { until: () => readings >= times })
    yield* Effect.gen(function*() {
      yield* ProgramMetrics.register({ eventLoop, workload })
      yield* refreshed(2)
      assert.strictEqual(workloads, 0)
      const blocked = (yield* Metric.snapshot).find(({ id }) => id.includes("blocked"))
      assert.deepStrictEqual(blocked?.state, { count: readings, incremental: true })
      yield* refreshed(readings + 2)
      assert.isAbove(workloads, 0)
    }).pipe(Effect.scoped, isolated, Effect.provide(TestClock.layer()), Effect.provide(server))
  }))
