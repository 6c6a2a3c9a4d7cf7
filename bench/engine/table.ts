/** Fills and updates a `Table` and a `HashMap` as a server does, with the freezing of new rows. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as HashMap from "effect/HashMap"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { Freezer } from "../../src/services/machine/guards/FrozenState.ts"
import { closeAll } from "../../src/services/machine/table/RowStore.ts"
import * as Table from "../../src/services/Table.ts"
import { cell } from "../harness/table.ts"

interface Account {
  readonly balance: number
  readonly moves: number
}

interface Kind<M> {
  readonly empty: () => M
  readonly set: (map: M, key: string, row: Account) => M
  readonly getUnsafe: (map: M, key: string) => Account
}

type Figures = Record<"heapMb" | "pauseMs" | "updateUs", number>

const batch = 1000
const updates = 1_000_000

const heapMb = (): number => {
  setFlagsFromString("--expose-gc")
  runInNewContext("gc()")
  return process.memoryUsage().heapUsed / 1e6
}

const microsOf = ({ system, user }: NodeJS.CpuUsage): number => system + user

/** Makes a new flat text, as decoding a command does. */
const keyOf = (n: number): string => ["account", n].join("-")

const measure = <M>({ empty, getUnsafe, set }: Kind<M>, rows: number): Figures => {
  const beforeMb = heapMb()
  const freezer = new Freezer()
  let map = empty()
  let pauseMs = 0
  /** Returns the processor time of one write in microseconds, including garbage collection. */
  const run = (count: number, write: (i: number) => M): number => {
    const began = process.cpuUsage()
    for (let first = 0; first < count; first += batch) {
      // A snapshot begins now and then, after which writes copy the pages that they touch.
      if (first % 500_000 === 0) closeAll()
      const before = process.threadCpuUsage()
      for (let i = first; i < Math.min(first + batch, count); i++) {
        const next = write(i)
        freezer.freeze(next, map)
        map = next
      }
      pauseMs = Math.max(pauseMs, microsOf(process.threadCpuUsage(before)) / 1000)
    }
    return microsOf(process.cpuUsage(began)) / count
  }
  run(rows, (i) => set(map, keyOf(i), { balance: 0, moves: 0 }))
  const updateUs = run(updates, (i) => {
    const key = keyOf(i * 15_485_863 % rows)
    const { balance, moves } = getUnsafe(map, key)
    return set(map, key, { balance: balance + 3, moves: moves + 1 })
  })
  const afterMb = heapMb()
  map = empty()
  return { updateUs, heapMb: afterMb - beforeMb, pauseMs }
}

export const bench = Effect.fnUntraced(function*({ keys }: { readonly keys: number }) {
  yield* Console.log("map      get and set, µs  heap, MB  longest 1,000 writes, ms")
  const byMap = {
    Table: measure<Table.Table<string, Account>>(Table, keys),
    HashMap: measure<HashMap.HashMap<string, Account>>(HashMap, keys)
  }
  for (const [name, { heapMb, pauseMs, updateUs }] of Object.entries(byMap)) {
    yield* Console.log(name.padEnd(8) + cell(updateUs, 16, 1) + cell(heapMb, 10) + cell(pauseMs, 26))
  }
  return { keys, byMap }
})
