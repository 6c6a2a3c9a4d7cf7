/** The ways in which a program can fill the memory of its servers. */
import * as Effect from "effect/Effect"
import { prefixOf } from "../../src/layers/kv/ReservedPrefixes.ts"
import { type TitanClient, Txn } from "../../src/promise.ts"
import type { RaftClient } from "../../src/services/RaftClient.ts"
import * as Machines from "./machines.ts"

export interface Clients {
  readonly titan: TitanClient
  readonly raft: RaftClient["Service"]
}

export interface Data {
  /** Adds up to about 256 KiB under a new name, and returns the number of new items. */
  readonly grow: (name: string) => Promise<number>
  readonly count: () => Promise<number>
  readonly free: () => Promise<unknown>
}

export type Way = (clients: Clients) => Data

const texts = (name: string, count: number, length: number): ReadonlyArray<string> =>
  Array.from({ length: count }, (_, i) => `${name}/${i}/`.padEnd(length, "x"))

/** Waits for all requests before it fails, so that none adds data later. Returns their number. */
const all = async (requests: ReadonlyArray<Promise<unknown>>): Promise<number> => {
  await Promise.allSettled(requests)
  return (await Promise.all(requests)).length
}

const below = (titan: TitanClient, prefix: string): Omit<Data, "grow"> => ({
  count: async () => (await titan.range(prefix, { countOnly: true })).count,
  free: () => titan.deleteRange(prefix)
})

const keys: Way = ({ titan }) => ({
  ...below(titan, "keys/"),
  grow: async (name) => {
    const puts = texts(`keys/${name}`, 128, 200).map((key) => Txn.put(key, key))
    await titan.txn(Txn.if().then(...puts))
    return puts.length
  }
})

const jobs: Way = ({ titan }) => {
  const queue = titan.queue<string>("backlog")
  return {
    grow: (name) => all(texts(name, 50, 4000).map((payload) => queue.add(payload))),
    count: async () => (await queue.counts()).waiting,
    free: () => queue.drain()
  }
}

/** Locks are keys with leases too, but these must not take their room. */
const leases: Way = ({ titan }) => {
  const granted: Array<Parameters<TitanClient["leases"]["revoke"]>[0]> = []
  const register = async (key: string): Promise<void> => {
    const lease = await titan.leases.grant({ ttl: "1h" })
    granted.push(lease)
    await titan.put(key, key.repeat(100), { lease })
  }
  return {
    count: below(titan, "leased/").count,
    grow: (name) => all(texts(`leased/${name}`, 50, 50).map(register)),
    free: async () => {
      while (granted.length > 0) await all(granted.splice(0, 200).map((lease) => titan.leases.revoke(lease)))
    }
  }
}

/** A cache also answers if it can't store a value, so only its keys show a refusal. */
const caches: Way = ({ titan }) => {
  const cache = titan.cache("pages", { lookup: (key) => key.repeat(1000), timeToLive: "1h", inMemoryCapacity: 1 })
  const stored = below(titan, prefixOf("caches", "pages"))
  return {
    ...stored,
    grow: async (name) => {
      await all(texts(name, 8, 30).map((key) => cache.get(key)))
      // A refused value leaves its short placeholder for a moment.
      const { items } = await titan.range(`${prefixOf("caches", "pages")}${name}/`)
      return items.filter(({ value }) => value.length > 1000).length
    }
  }
}

const typed = (machineName: "typed" | "structs", count: number, length: number): Way => ({ raft }) => {
  const machine = Machines[machineName].on(raft, machineName)
  return {
    grow: (name) => Effect.runPromise(Effect.as(machine.propose(texts(name, count, length)), count)),
    count: () => Effect.runPromise(machine.read()),
    free: () => Effect.runPromise(machine.propose(null))
  }
}

const files: Way = ({ raft }) => {
  const machine = Machines.files.on(raft, "files")
  return {
    grow: () => Effect.runPromise(Effect.as(machine.propose(new Uint8Array(1 << 18).fill(1)), 1)),
    count: () => Effect.runPromise(machine.read()),
    free: () => Effect.runPromise(machine.propose(null))
  }
}

export const sorted: Way = ({ raft }) => {
  const machine = Machines.sorted.on(raft, "sorted")
  return {
    grow: () => Effect.runPromise(Effect.as(machine.propose(2000), 2000)),
    count: () => Effect.runPromise(machine.read()),
    free: () => Effect.runPromise(machine.propose(null))
  }
}

const plain = (machineName: string, count: number, length: number): Way => ({ titan }) => {
  const machine = titan.machine(machineName)
  return {
    grow: (name) => machine.propose(texts(name, count, length)).then(() => count),
    count: async () => Number(await machine.read()),
    free: () => machine.propose(null)
  }
}

export const ways: Readonly<Record<string, Way>> = {
  keys,
  jobs,
  leases,
  caches,
  "a typed machine": typed("typed", 250, 1000),
  "small structs": typed("structs", 1000, 20),
  "a plain machine": plain("plain", 1000, 20),
  "sparse objects": plain("sparse", 30, 10),
  "slices of long texts": plain("slices", 50, 5000),
  "byte arrays": files,
  timers: plain("timers", 200, 1000)
}
