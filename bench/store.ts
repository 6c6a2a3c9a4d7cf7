/**
 * Measures the state machine of the key-value store alone, without log and network, before and
 * after the cluster has history and leases (feature levels 0 and 1): operations per second of CPU
 * time, the memory of a key, and how long the deletion of all keys blocks the event loop.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import * as Protocol from "../src/features/KeyValueProtocol.ts"
import * as Store from "../src/features/KeyValueStore.ts"
import type { StoreCommand } from "../src/layers/kv/v2/Messages.ts"
import { StateMachine } from "../src/services/StateMachine.ts"

const keys = 500_000
const valueBytes = 100
const batchCommands = 500

setFlagsFromString("--expose-gc")
const collect: () => void = runInNewContext("gc")

/** Returns the heap in use. One collection leaves some garbage. */
const heapBytes = Effect.gen(function*() {
  for (let i = 0; i < 4; i++) {
    collect()
    yield* Effect.sleep(20)
  }
  return process.memoryUsage().heapUsed
})

type Target = Parameters<typeof Protocol.wire.on>[0]

/** Encodes a request as a client does. */
const encoded = (ask: (target: Target) => Effect.Effect<unknown, unknown>): Uint8Array => {
  let sent = new Uint8Array()
  const take = (bytes: Uint8Array) => {
    sent = new Uint8Array(bytes)
    return Effect.never
  }
  Effect.runFork(ask({ propose: take, read: take })).interruptUnsafe()
  return sent
}

/** 7,919 is prime, so consecutive numbers give distant keys. */
const keyOf = (n: number): string => `key/${String(n * 7919 % keys).padStart(9, "0")}`

const valueOf = (n: number): Uint8Array => new Uint8Array(valueBytes).fill(n)

const putOf = (n: number): Uint8Array =>
  encoded((target) => Protocol.wire.on(target).propose({ _tag: "Put", key: keyOf(n), value: valueOf(n) }))

const newPutOf = (n: number): Uint8Array => {
  const operation = { _tag: "Put", key: new TextEncoder().encode(keyOf(n)), value: valueOf(n) } as const
  return encoded((target) => Protocol.store.on(target).propose({ _tag: "Write", operation }))
}

/** Runs `work` for every request, and returns the requests per second of CPU time. */
const rate = Effect.fnUntraced(function*(
  count: number,
  requestOf: (n: number) => Uint8Array,
  work: (requests: ReadonlyArray<Uint8Array>) => Effect.Effect<unknown>
) {
  let microseconds = 0
  for (let from = 0; from < count; from += batchCommands) {
    const requests = Array.from({ length: batchCommands }, (_, i) => requestOf(from + i))
    const start = process.threadCpuUsage()
    yield* work(requests)
    const { system, user } = process.threadCpuUsage(start)
    microseconds += system + user
  }
  return Math.round(count / microseconds * 1e6)
})

/** Returns the longest time for which the event loop doesn't run while `work` does. */
const longestStallMs = Effect.fnUntraced(function*(work: Effect.Effect<unknown>) {
  let longestMs = 0
  let lastMs = performance.now()
  let isRunning = true
  const turn = (): void => {
    longestMs = Math.max(longestMs, performance.now() - lastMs)
    lastMs = performance.now()
    if (isRunning) setImmediate(turn)
  }
  setImmediate(turn)
  yield* work
  isRunning = false
  return Math.round(longestMs * 10) / 10
})

const getOf = (n: number) => encoded((target) => Protocol.wire.on(target).read({ _tag: "Get", key: keyOf(n) }))
const listOf = (n: number) =>
  encoded((target) => Protocol.wire.on(target).read({ _tag: "List", prefix: "", limit: 100, after: keyOf(n) }))

const measure = Effect.fnUntraced(function*(level: number) {
  const before = yield* heapBytes
  const machine = yield* Effect.provide(StateMachine, Store.layer, { local: true })
  machine.levels?.onLevel?.(level, 0)
  let index = 0
  const apply = (commands: ReadonlyArray<Uint8Array>) =>
    machine.apply(commands.map((command) => ({ term: 1, index: ++index, command })))
  const execute = (command: StoreCommand) => apply([encoded((target) => Protocol.store.on(target).propose(command))])
  const read = (queries: ReadonlyArray<Uint8Array>) => Effect.forEach(queries, machine.query, { discard: true })
  const createsPerSecond = yield* rate(keys, putOf, apply)
  // Without history, both levels need the same memory.
  const compact = level === 0 ? Effect.void : Effect.suspend(() => execute({ _tag: "Compact", revision: index }))
  yield* compact
  const bytesPerKey = Math.round(((yield* heapBytes) - before) / keys)
  const row = {
    level,
    createsPerSecond,
    bytesPerKey,
    putsPerSecond: yield* rate(200_000, putOf, apply),
    getsPerSecond: yield* rate(200_000, getOf, read),
    listsPerSecond: yield* rate(5000, listOf, read)
  }
  if (level === 0) return { ...row, newPutsPerSecond: null, deletionStallMs: null }
  yield* compact
  const newPutsPerSecond = yield* rate(200_000, newPutOf, apply)
  const all = { from: new Uint8Array(), to: new Uint8Array() }
  const deletionStallMs = yield* longestStallMs(execute({ _tag: "Write", operation: { _tag: "Delete", keys: all } }))
  return { ...row, newPutsPerSecond, deletionStallMs }
})

const rowText = (values: ReadonlyArray<string | number | null>): string =>
  values.map((value) => (typeof value === "number" ? value.toLocaleString("en") : value ?? "-").padStart(11)).join(" ")

export const bench = Effect.gen(function*() {
  yield* Console.log(`the store's state machine alone, ${keys.toLocaleString("en")} keys, ${valueBytes}-byte values`)
  yield* Console.log(
    rowText(["level", "creates/s", "bytes/key", "puts/s", "gets/s", "lists/s", "new puts/s", "stall ms"])
  )
  const rows = []
  for (const level of [0, 1]) {
    const row = yield* measure(level)
    rows.push(row)
    yield* Console.log(rowText(Object.values(row)))
  }
  return { keys, valueBytes, rows }
})
