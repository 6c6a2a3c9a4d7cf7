/** Tests `titan-raft/promise` with the real OpenTelemetry API and SDK. */
import { assert, describe, it } from "@effect/vitest"
import { context, propagation, SpanKind, SpanStatusCode, trace } from "@opentelemetry/api"
import { AsyncLocalStorageContextManager } from "@opentelemetry/context-async-hooks"
import * as Sdk from "@opentelemetry/sdk-trace"
import * as Effect from "effect/Effect"
import * as Tracer from "effect/Tracer"
import { connect, serve, type TitanClient } from "../../../src/promise.ts"
import * as OpenTelemetry from "../../../src/services/observation/OpenTelemetry.ts"
import { directory } from "../../cli/titan.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

/** Registers an SDK until the scope closes. Returns the spans that have ended. */
const register = Effect.fnUntraced(function*(config: Sdk.TracerProviderOptions = {}, hasContexts = true) {
  const spans: Array<Sdk.ReadableSpan> = []
  const forceFlush = async () => {}
  const shutdown = async () => {}
  const keeping: Sdk.SpanProcessor = { onStart() {}, onEnd: (span) => void spans.push(span), forceFlush, shutdown }
  const spanProcessors = [keeping, ...config.spanProcessors ?? []]
  yield* Effect.addFinalizer(() => Effect.sync(() => [trace, context].forEach((api) => api.disable())))
  assert.isTrue(trace.setGlobalTracerProvider(new Sdk.TracerProvider({ ...config, spanProcessors })))
  if (hasContexts) context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())
  const pathOf = (span: Sdk.ReadableSpan): string => {
    const parent = spans.find((one) => one.spanContext().spanId === span.parentSpanContext?.spanId)
    return parent === undefined ? span.name : `${pathOf(parent)} > ${span.name}`
  }
  const find = (name: string) => spans.find((span) => span.name === name) ?? assert.fail(`no span ${name}`)
  return { spans, find, paths: () => spans.map(pathOf) }
})

const inSpan = <A>(name: string, work: () => Promise<A> | A): Promise<A> =>
  trace.getTracer("shop").startActiveSpan(name, async (span) => {
    try {
      return await work()
    } finally {
      span.end()
    }
  })

const counter = { initial: { count: 0 }, apply: (state: { count: number }) => ++state.count }

const withServer = Effect.fnUntraced(function*(use: (remote: TitanClient, embedded: TitanClient) => Promise<void>) {
  const url = `http://127.0.0.1:${yield* freePorts(1)}`
  const options = { id: "n1", peers: { n1: url }, directory: yield* directory, machines: { counter }, log: () => {} }
  yield* Effect.promise(async () => {
    await using embedded = await serve(options)
    await using remote = connect({ endpoints: [url] })
    await use(remote, embedded)
  })
})

describe("a program with an OpenTelemetry SDK", () => {
  it.live("finds its requests, locks and their work under the span that is active at each call", () =>
    Effect.gen(function*() {
      const { find, paths } = yield* register()
      yield* withServer(async (remote, embedded) => {
        await Promise.all([
          inSpan("remote", () => remote.put("a", "1")),
          inSpan("embedded", () => embedded.put("b", "1")),
          inSpan("scan", async () => void await remote.scan("a").next()),
          inSpan("command", () => remote.machine("counter").propose(null)),
          inSpan("locked", () => remote.lock("a", ({ store }) => inSpan("work", () => store.get("a"))))
        ])
      })
      assert.includeMembers(paths(), [
        "remote > titan.write > titan.propose > titan.commit",
        "embedded > titan.write > titan.propose > titan.commit",
        "scan > titan.read",
        "command > counter/propose > titan.write",
        "locked > titan.lock.wait",
        "locked > titan.lock.hold > work > titan.read"
      ])
      const command = find("counter/propose")
      const write = find("titan.write")
      assert.deepStrictEqual([command.kind, write.kind], [SpanKind.CLIENT, SpanKind.SERVER])
      assert.strictEqual(command.attributes["rpc.method"], "counter/propose")
      assert.strictEqual(command.instrumentationScope.name, "titan-raft")
    }))

  it.live("gets the error of its work in the span, and keeps its baggage", () =>
    Effect.gen(function*() {
      const { find } = yield* register()
      const baggage = propagation.createBaggage({ user: { value: "ada" } })
      yield* withServer(async (titan) => {
        const fail = () => Promise.reject(new RangeError(propagation.getActiveBaggage()?.getEntry("user")?.value))
        await context.with(
          propagation.setBaggage(context.active(), baggage),
          () => titan.lock("a", fail).catch(() => {})
        )
      })
      const { attributes, events, status } = find("titan.lock.hold")
      assert.deepStrictEqual(status, { code: SpanStatusCode.ERROR, message: "ada" })
      assert.deepStrictEqual([attributes["error.type"], events[0]?.name], ["RangeError", "exception"])
    }))

  it.live(
    "has a trace for each run of a schedule, apart from the span that has started it",
    () =>
      Effect.gen(function*() {
        const { paths } = yield* register()
        yield* withServer(async (titan) => {
          const start = (hasRun: () => void) =>
            void titan.cron.run("report", "* * * * * *", () => inSpan("work", hasRun))
          await new Promise<void>((hasRun) => void inSpan("startup", () => start(hasRun)))
        })
        assert.sameMembers([...new Set(paths())], ["startup", "run report", "run report > work"])
      }),
    { tags: "slow" }
  )

  it.live("gets no spans of a trace that its sampler has dropped", () =>
    Effect.gen(function*() {
      const isKept = (name: string) => name === "dropped" ? new Sdk.AlwaysOffSampler() : new Sdk.AlwaysOnSampler()
      const root: Sdk.Sampler = { shouldSample: (_context, _id, name) => isKept(name).shouldSample() }
      const { spans } = yield* register({ sampler: new Sdk.ParentBasedSampler({ root }) })
      yield* withServer((titan) => inSpan("dropped", () => titan.lock("a", () => inSpan("work", () => {}))))
      assert.deepStrictEqual(spans, [])
    }))

  it.live("works although its span processor throws", () =>
    Effect.gen(function*() {
      const onStart = ({ name }: Sdk.ReadableSpan) => assert.notStrictEqual(name, "titan.commit")
      const onEnd = ({ name }: Sdk.ReadableSpan) => assert.strictEqual(name, "caller")
      yield* register({ spanProcessors: [{ onStart, onEnd } as unknown as Sdk.SpanProcessor] })
      yield* withServer(async (titan) => assert.strictEqual(await inSpan("caller", () => titan.lock("a", () => 1)), 1))
    }))
})

describe("the tracer for OpenTelemetry", () => {
  it.effect("passes on times, links, events and remote parents, even without a context manager", () =>
    Effect.gen(function*() {
      assert.isUndefined(OpenTelemetry.registered())
      const { find } = yield* register({}, false)
      const ids = { traceId: "ab".repeat(16), spanId: "cd".repeat(8) }
      const parent = Tracer.externalSpan(ids)
      const attributes = { a: 1 }
      const options = { parent, kind: "consumer", links: [{ span: parent, attributes }] } as const
      const span = yield* Effect.withTracer(
        Effect.makeSpan("job", options),
        OpenTelemetry.registered() ?? assert.fail()
      )
      span.addLinks([{ span, attributes }])
      span.event("half", 1_000_000_002n, attributes)
      span.end(3_000_000_004n, yield* Effect.exit(Effect.interrupt))
      const job = find("job")
      assert.include(job.parentSpanContext, { ...ids, isRemote: true })
      assert.deepStrictEqual(job.links.map((link) => link.context.spanId), [ids.spanId, span.spanId])
      assert.deepInclude(job.events[0], { name: "half", time: [1, 2], attributes })
      assert.deepInclude(job, { kind: SpanKind.CONSUMER, endTime: [3, 4], status: { code: SpanStatusCode.UNSET } })
    }))
})
