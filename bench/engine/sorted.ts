/** A page and an update of a `SortedMap`, beside a scan and an update of a `HashMap`. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import * as SortedMap from "titan-raft/SortedMap"
import { cell, median } from "../harness/table.ts"

const pageSize = 50

/** Returns the processor time of one call in microseconds, including garbage collection. */
const microsOf = (calls: number, call: (i: number) => unknown): number => {
  const before = process.cpuUsage()
  for (let i = 0; i < calls; i++) call(i)
  const { system, user } = process.cpuUsage(before)
  return (system + user) / calls
}

interface Options {
  readonly keys: number
  readonly rounds: number
}

type Figures = Record<"hashSetUs" | "pageUs" | "scanUs" | "sortedSetUs", number>

const measure = <K extends SortedMap.Key>({ keys, rounds }: Options, keyOf: (n: number) => K): Figures => {
  // A prime stride visits the keys in a scattered order, which is the worst case for a tree.
  const placeOf = (i: number): number => i * 15_485_863 % keys
  const entries = Array.from({ length: keys }, (_, i) => [keyOf(placeOf(i)), placeOf(i)] as const)
  let hashed = HashMap.fromIterable(entries)
  let sorted = SortedMap.fromIterable(entries)
  /** One pass that keeps only the page, which is the least that a `HashMap` needs. */
  const scan = (after: number): ReadonlyArray<number> => {
    const page: Array<number> = []
    for (const [, place] of hashed) if (place > after && place <= after + pageSize) page.push(place)
    return page
  }
  // Each call makes its key anew, as a decoded command does.
  const all = Array.from({ length: rounds }, (): Figures => ({
    scanUs: microsOf(2, (i) => scan(placeOf(i))),
    pageUs: microsOf(20_000, (i) => SortedMap.range(sorted, { after: keyOf(placeOf(i)), limit: pageSize })),
    hashSetUs: microsOf(200_000, (i) => hashed = HashMap.set(hashed, keyOf(placeOf(7 * i)), Math.random())),
    sortedSetUs: microsOf(200_000, (i) => sorted = SortedMap.set(sorted, keyOf(placeOf(7 * i)), Math.random()))
  }))
  const of = (name: keyof Figures): number => median(all.map((figures) => figures[name]))
  return { scanUs: of("scanUs"), pageUs: of("pageUs"), hashSetUs: of("hashSetUs"), sortedSetUs: of("sortedSetUs") }
}

const rows: Readonly<Record<string, (options: Options) => Figures>> = {
  number: (options) => measure(options, (n) => n),
  text: (options) => measure(options, (n) => `lot-${n}`),
  tuple: (options) => measure(options, (n) => [n >> 2, n] as const)
}

export const bench = Effect.fnUntraced(function*(options: Options) {
  yield* Console.log("key       scan, ms  page, µs  scan/page  HashMap.set, µs  SortedMap.set, µs  times")
  const byKey: Record<string, Figures> = {}
  for (const [name, row] of Object.entries(rows)) {
    const { hashSetUs, pageUs, scanUs, sortedSetUs } = byKey[name] = row(options)
    yield* Console.log(
      name.padEnd(8) + cell(scanUs / 1000, 10) + cell(pageUs, 10, 1) + cell(scanUs / pageUs, 11)
        + cell(hashSetUs, 17, 1) + cell(sortedSetUs, 19, 1) + cell(sortedSetUs / hashSetUs, 7, 2)
    )
  }
  return { keys: options.keys, byKey }
})
