/**
 * Connects Titan's metrics with Effect's metric registry, which holds the metrics of the program
 * that embeds Titan. `format` prints the program's metrics for `/metrics`, and `register` copies
 * Titan's metrics into the registry for the program's exporters.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { constVoid } from "effect/Function"
import { type Metric, MetricRegistry } from "effect/Metric"
import * as PrometheusMetrics from "effect/observability/PrometheusMetrics"
import type * as Scope from "effect/Scope"
import { total } from "../../services/observation/Histogram.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import type { Sources } from "./Metric.ts"
import type { Family, Sample } from "./PrometheusText.ts"
import * as Reading from "./Reading.ts"

/**
 * How often Titan's metrics are copied into the registry, in milliseconds. They can't be read on
 * demand, because exporters read the registry synchronously.
 */
const refreshMs = 5000

/** The prefix of the keys under which every Titan server in this process registers its metrics. */
const keyPrefix = "titan/"

const types = { counter: "Counter", gauge: "Gauge", histogram: "Histogram" } as const

type Series = Metric.Metadata<unknown, unknown>

const ofProgram = (registry: ReadonlyMap<string, Series>): ReadonlyArray<readonly [string, Series]> =>
  [...registry].filter(([key]) => !key.startsWith(keyPrefix))

/**
 * Returns true if all attributes of a series are strings. Other series must be left out, because
 * Effect's formatter would throw on them, and Titan's metrics would then be lost too.
 */
const isPrintable = ([, { attributes = {} }]: readonly [string, Series]): boolean =>
  Object.values(attributes).every((value) => typeof value === "string")

/**
 * Formats the program's metrics. It skips names that are in `taken`, because the format allows each
 * name only once.
 */
export const format = (registry: ReadonlyMap<string, Series>, taken: ReadonlyArray<Family>): string => {
  const names = new Set(taken.map(({ name }) => name))
  const others = ofProgram(registry).filter(([, { id }]) => !names.has(id.replaceAll(/[^\w:]+/g, "_")))
  return PrometheusMetrics.formatUnsafe(Context.make(MetricRegistry, new Map(others.filter(isPrintable))))
}

/**
 * Converts a value to the state of one of Effect's metrics. Histograms get no `min` and `max`,
 * which Titan doesn't record and OTLP doesn't require.
 */
const stateOf = (type: Family["type"], value: Sample["value"]): object => {
  if (typeof value === "number") return type === "counter" ? { count: value, incremental: true } : { value }
  let below = 0
  const buckets = Array.from(value.bounds, (bound, i) => [bound, below += value.counts[i] ?? 0])
  return { buckets, ...total(value) }
}

const seriesOf = (
  { help, name, samples, type }: Family,
  server: Metric.AttributeSet,
  onRead: () => void
): ReadonlyArray<Series> =>
  ("bounds" in samples ? [{ value: samples }] : samples).map(({ labels, value }: Sample) => {
    const get = (): object => {
      onRead()
      return stateOf(type, value)
    }
    const hooks = { get, update: constVoid, modify: constVoid }
    return { id: name, type: types[type], description: help, attributes: { ...server, ...labels }, hooks }
  })

/** Keeps the metrics of the node in the registry until the scope closes. */
export const register = Effect.fnUntraced(function*(
  sources: Sources
): Effect.fn.Return<void, never, RaftNode | Scope.Scope> {
  const registry = yield* MetricRegistry
  const { clusterId: cluster, id: node } = yield* (yield* RaftNode).status
  const keys: Array<string> = []
  const clear = (): void => keys.splice(0).forEach((key) => registry.delete(key))
  let isExported = false
  const onRead = (): void => void (isExported = true)
  const refresh = Effect.gen(function*() {
    // Reading queues and locks takes time, so skip them until an exporter has read the registry.
    const families = yield* Reading.take(isExported ? sources : { ...sources, workload: Effect.undefined })
    // Skip the metric names that the program already uses, because an exporter fails if one name
    // has two types.
    const taken = new Set(ofProgram(registry).map(([, { id }]) => id))
    clear()
    for (const series of families.flatMap((family) => seriesOf(family, { cluster, node }, onRead))) {
      if (taken.has(series.id)) continue
      const key = keyPrefix + series.id + JSON.stringify(series.attributes)
      keys.push(key)
      registry.set(key, series)
    }
  })
  yield* Effect.acquireRelease(refresh, () => Effect.sync(clear))
  yield* refresh.pipe(Effect.delay(refreshMs), Effect.forever, Effect.forkScoped)
})
