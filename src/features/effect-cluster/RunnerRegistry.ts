/**
 * The registered runners of an Effect cluster. A registration ends with the lease of its runner.
 */
import type * as RunnerStorage from "effect/cluster/RunnerStorage"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import type { ClusterKeys } from "./ClusterKeys.ts"
import type { ShardLocks } from "./ShardLocks.ts"
import { failing, persistent } from "./StorageErrors.ts"

/**
 * The number of distinct machine ids. A message id contains its runner's machine id modulo this
 * number.
 */
const machines = 1024

const Registration = Schema.fromJsonString(Schema.Struct({
  runner: Schema.String,
  healthy: Schema.Boolean,
  machineId: Schema.Int
}))
type Registration = typeof Registration.Type

const decode = (value: Uint8Array): Registration => Schema.decodeSync(Registration)(new TextDecoder().decode(value))
const encode = Schema.encodeSync(Registration)

/**
 * Returns the next machine id after `last` that no registered runner has. Ids are given out in a
 * cycle, so that a freed id is reused as late as possible.
 */
const nextMachine = (last: number, taken: ReadonlySet<number>): number => {
  for (let i = 1; i <= machines; i++) {
    const id = (last + i) % machines
    if (!taken.has(id)) return id
  }
  return (last + 1) % machines
}

export const make = (
  store: KeyValueClient.Service,
  keys: ClusterKeys,
  locks: ShardLocks
): RunnerStorage.Encoded => {
  const registered = Effect.map(
    store.range(keys.runners),
    ({ items }) => items.map(({ key, revision, value }) => ({ key, revision, ...decode(value) }))
  )

  const register = Effect.fnUntraced(function*(address: string, runner: string, healthy: boolean) {
    const lease = yield* locks.leaseOf(address)
    const key = keys.runner(address)
    for (;;) {
      const [runners, last] = yield* Effect.all([registered, store.get(keys.machine)], { concurrency: 2 })
      const counter = last._tag === "Some" ? last.value : undefined
      const known = runners.find((found) => found.key === key)
      const lastId = counter === undefined ? -1 : Number(new TextDecoder().decode(counter.value))
      const machineId = known?.machineId ?? nextMachine(lastId, new Set(runners.map((found) => found.machineId)))
      const { succeeded } = yield* store.txn(
        Txn.if(Txn.revision(keys.machine).is(counter?.revision ?? 0), Txn.revision(key).is(known?.revision ?? 0)).then(
          Txn.put(key, encode({ runner, healthy, machineId }), { lease }),
          Txn.put(keys.machine, String(known === undefined ? machineId : lastId))
        )
      )
      if (succeeded) return machineId
    }
  })

  const setRunnerHealth = Effect.fnUntraced(function*(address: string, healthy: boolean) {
    const key = keys.runner(address)
    for (;;) {
      const found = yield* store.get(key)
      if (found._tag === "None") return
      const registration = decode(found.value.value)
      if (registration.healthy === healthy) return
      const { succeeded } = yield* store.txn(
        Txn.if(Txn.revision(key).is(found.value.revision)).then(
          Txn.put(key, encode({ ...registration, healthy }), { keepLease: true })
        )
      )
      if (succeeded) return
    }
  })

  return {
    getRunners: persistent(
      Effect.map(registered, (runners) => runners.map(({ healthy, runner }) => [runner, healthy] as const))
    ),
    register: (address, runner, healthy) => persistent(register(address, runner, healthy)),
    unregister: (address) => persistent(Effect.asVoid(store.delete(keys.runner(address)))),
    setRunnerHealth: (address, healthy) => persistent(setRunnerHealth(address, healthy)),
    acquire: (address, shards) => persistent(locks.acquire(address, shards)),
    refresh: (address, shards) => failing(locks.refresh(address, shards)),
    release: (address, shard) => persistent(Effect.asVoid(locks.release(address, shard))),
    releaseAll: (address) => persistent(locks.releaseAll(address))
  }
}
