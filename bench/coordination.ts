/**
 * Measures what watches and leases cost next to a full load of puts: 10,000 watches of keys that do
 * not change, on the leader, and 10,000 leases that are renewed once a second, each by a request of
 * its own. Then measures how long one change takes to reach 10,000 watches of the same key.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Leases from "./leases.ts"
import * as Loaded from "./loaded.ts"
import * as Table from "./table.ts"

const count = 10_000
const fanOuts = 10

interface Options {
  readonly seconds: number
  readonly nodeOptions: ReadonlyArray<string>
}

const until = (isDone: () => boolean): Effect.Effect<unknown> =>
  Effect.repeat(Effect.andThen(Effect.sleep(1), Effect.sync(isDone)), { until: (is) => is })

/** Opens `count` watches, each of one key, and waits until all have started. */
export const watch = Effect.fnUntraced(function*(
  store: Leases.Store,
  count: number,
  keyOf: (i: number) => string,
  onChange: () => void = () => {}
) {
  const started = new Set<number>()
  const failures: Array<unknown> = []
  for (let i = 0; i < count; i++) {
    // The first element tells that the watch has started. Later ones may tell its progress.
    const changes = Stream.runForEach(
      store.watchRevisions({ key: keyOf(i) }),
      ({ changes }) => Effect.sync(() => changes.length === 0 ? started.add(i) : onChange())
    )
    yield* Effect.forkScoped(Effect.catch(changes, (error) => Effect.sync(() => failures.push(error))))
    if (i % 100 === 0) yield* Effect.sleep(5)
  }
  yield* until(() => started.size === count || failures.length > 0)
  if (failures.length > 0) return yield* Effect.die(failures[0])
})

/** Measures the time until a change has reached all watches of its key. */
const fanOut = Effect.fnUntraced(function*(store: Leases.Store, watching: Leases.Store) {
  let received = 0
  yield* watch(watching, count, () => "shared", () => received++)
  const times: Array<number> = []
  for (let i = 1; i <= fanOuts; i++) {
    const startMs = performance.now()
    yield* store.put("shared", String(i))
    yield* until(() => received >= i * count)
    times.push(performance.now() - startMs)
  }
  return Table.median(times)
})

export const bench = Effect.fnUntraced(function*({ nodeOptions, seconds }: Options) {
  const loaded = yield* Loaded.start({ size: 3, nodeOptions })
  const load = { shape: "coalesced", operation: "put", inFlight: 1000, seconds, keys: 10_000, valueBytes: 256 } as const
  yield* Table.progress("warming up")
  yield* Loaded.warmUp(loaded, load)
  const { url } = yield* loaded.cluster.leader
  const store = yield* Leases.clientOf(loaded.cluster.urls)
  const watching = yield* Leases.clientOf([url])
  yield* Console.log("puts, 1,000 in flight           per s   p50 ms      p99  leader us")
  const rows: Array<{ readonly name: string } & Loaded.Reading> = []
  const measure = Effect.fnUntraced(function*(name: string) {
    const reading = yield* Loaded.measure(loaded, load)
    rows.push({ name, ...reading })
    const { leaderCpuMicros, p50Ms, p99Ms, perSecond } = reading
    const cells = [Table.cell(perSecond, 8), Table.cell(p50Ms, 8, 2), Table.cell(p99Ms, 8, 2)]
    yield* Console.log([name.padEnd(28), ...cells, Table.cell(leaderCpuMicros, 10)].join(" "))
  })
  yield* measure("alone")
  yield* Effect.scoped(Effect.andThen(
    watch(watching, count, (i) => `watched/${i}`),
    measure(`${count} idle watches`)
  ))
  yield* measure("alone")
  const lost = yield* Effect.scoped(Effect.gen(function*() {
    const lost = yield* Leases.hold(Array.from({ length: count }, () => store))
    yield* measure(`${count} leases`)
    return lost.count
  }))
  yield* measure("alone")
  yield* Console.log(`${lost} leases were lost`)
  const fanOutMs = yield* Effect.scoped(fanOut(store, watching))
  yield* Console.log(`one change reaches ${count} watches within ${Math.round(fanOutMs)} ms`)
  return { rows, lost, fanOutMs }
})
