/**
 * The key-value state machine: a sorted map that only commands change. Two stores that have applied
 * the same commands at the same indices give the same answer to every query.
 *
 * The store copies values in and out (`StoredValue.ts`). A value from the log is a view into a
 * block of many entries, so keeping the view would keep the whole block in memory.
 *
 * The folder `store` has the parts: the replicated state, the operations on it, its history and
 * leases, and both protocols.
 *
 * @since 0.1.0
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Machine from "../layers/kv/machine/Machine.ts"
import * as NamedLayers from "../layers/kv/machine/NamedLayers.ts"
import * as OldCounters from "../layers/kv/machine/OldCounters.ts"
import { Quotas } from "../layers/kv/machine/Quotas.ts"
import * as Quota from "../layers/kv/rights/Quota.ts"
import { LocalStore } from "../layers/kv/store/LocalStore.ts"
import { plainWords, type WordsFor } from "../services/machine/interface/MachineNames.ts"
import { combine } from "../services/named-machines/Combined.ts"
import * as KnownOptions from "../services/options/KnownOptions.ts"
import { defaultOf } from "../services/options/MemoryLimits.ts"
import { StateMachine } from "../services/StateMachine.ts"
import { databaseOf } from "../services/status/MachineStatus.ts"
import * as ByteSize from "../support/ByteSize.ts"
import * as TemporalSupport from "../support/TemporalSupport.ts"
import * as OldWorkers from "./queue/server/OldWorkers.ts"
import { queues } from "./queue/server/QueueExtension.ts"

export type { Machines } from "../layers/kv/machine/NamedLayers.ts"

/**
 * Limits on the memory of a server's store.
 *
 * **Details**
 *
 * The leader refuses a write that would take the store above `storeBytesMax`. That includes a write
 * that replaces a value, because the history keeps the old one. Deletes and reads always work.
 *
 * When `historyBytesMax` is reached, the leader deletes the oldest changes on all servers.
 *
 * @category options
 * @since 0.2.0
 */
export interface Limits {
  /**
   * Keys, values and history together, in bytes. Default: 5/8 of the heap, or less in a small
   * container.
   */
  readonly storeBytesMax?: number | string | undefined
  /** History alone, in bytes. Default: 64 MiB, but at most a quarter of `storeBytesMax`. */
  readonly historyBytesMax?: number | string | undefined
  /**
   * Limits for the keys and values of parts of the store, such as `"shop/=100MiB"` or
   * `"queue:emails=1GiB"`. The leader refuses writes that would make a part larger.
   */
  readonly quotas?: ReadonlyArray<string> | undefined
}

/**
 * Chooses how error messages refer to a named state machine. If the machine holds an SQL database,
 * they say "database" instead of "machine". Keep the word in `kind` stable, because released
 * clients search the messages for it (see `phrases.noDatabase`).
 */
const wordsFor: WordsFor = (machine) => {
  const name = databaseOf(machine)
  if (name === undefined) return plainWords(machine)
  const setting = `--database ${name}, or ${name} in the option databases`
  return { kind: "database", name, builtIn: { setting, commands: "statements" } }
}

const makeStore = (
  limits: Limits,
  context: Context.Context<never>,
  machines: Parameters<typeof combine>[1]
): StateMachine["Service"] => {
  // A leader that can't compute a schedule's next time would take it for damaged, and end it.
  const problem = TemporalSupport.problem()
  if (problem !== undefined) throw new Error(problem)
  KnownOptions.check(limits, { storeBytesMax: true, historyBytesMax: true, quotas: true }, "the store")
  const storeBytesMax = ByteSize.ofOption("storeBytesMax", limits.storeBytesMax)
    ?? defaultOf("storeBytes")
  const historyBytesMax = ByteSize.ofOption("historyBytesMax", limits.historyBytesMax)
    ?? Math.min(defaultOf("keyHistoryBytes"), Math.floor(storeBytesMax / 4))
  const parsed = Quota.parseAll([limits.quotas ?? []].flat().map(String))
  if ("problem" in parsed) throw new RangeError(`quotas ${parsed.problem}`)
  const quotas = parsed.length === 0 ? undefined : new Quotas(parsed, queues)
  const store = new LocalStore(historyBytesMax, storeBytesMax, quotas?.counted)
  const refusalOf = (command: Uint8Array): Uint8Array | undefined =>
    OldWorkers.refusalOf(command) ?? OldCounters.refusalOf(command, store.state.timeline)
  return combine(Machine.make(store, queues, storeBytesMax, context, quotas), machines, wordsFor, refusalOf)
}

/**
 * The key-value store as the state machine of a node, with limits of your own.
 *
 * **Example** (A store of at most 100 MB)
 *
 * ```ts
 * import { KeyValueStore } from "titan-raft"
 *
 * const StoreLive = KeyValueStore.layerWithLimits({ storeBytesMax: 100e6 })
 * ```
 *
 * @see {@link layer} for the default limits
 * @category layers
 * @since 0.2.0
 */
export const layerWithLimits = (limits: Limits): Layer.Layer<StateMachine> => layerWithMachines({}, limits)

/**
 * The key-value store and your own state machines, as the one state machine of a node.
 *
 * **When to use**
 *
 * Use in tests, and with `RaftNode.layer`. `Server.layer` does the same with its option `machines`.
 *
 * **Details**
 *
 * The store and the machines share one log and one snapshot. A program reaches a machine by its
 * name: `Orders.on(client, "orders")`. A new machine takes commands once every member of the
 * cluster has it. It then stays part of the cluster until `titan machine drop` removes it. Until
 * then, a server whose program lacks it refuses to start.
 *
 * **Example** (A counter beside the store)
 *
 * ```ts
 * import { Effect, Schema } from "effect"
 * import { KeyValueClient, KeyValueStore, StateMachine } from "titan-raft"
 * import { TestCluster } from "titan-raft/testing"
 *
 * const Counter = StateMachine.reducer({
 *   command: Schema.Int,
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, add) => total + add
 * })
 *
 * const program = Effect.gen(function*() {
 *   const stateMachine = KeyValueStore.layerWithMachines({ visits: Counter })
 *   const { client } = yield* TestCluster.make({ size: 3, stateMachine, seed: 1 })
 *   yield* KeyValueClient.make(client).put("greeting", "hello")
 *   return yield* Counter.on(client, "visits").propose(2)
 * })
 *
 * await Effect.runPromise(Effect.scoped(program)) // => 2
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layerWithMachines = (machines: NamedLayers.Machines, limits: Limits = {}): Layer.Layer<StateMachine> => {
  const store = Layer.fresh(Layer.effect(
    StateMachine,
    Effect.zipWith(
      Effect.context<never>(),
      NamedLayers.build(machines),
      (context, built) => StateMachine.of(makeStore(limits, context, built))
    )
  ))
  NamedLayers.storeLayers.add(store)
  return store
}

/**
 * The key-value store as the state machine of a node. Each build of the layer creates a new, empty
 * store.
 *
 * **Example** (A node of the store, without storage and transport yet)
 *
 * ```ts
 * import { Layer } from "effect"
 * import { Configuration, KeyValueStore, RaftNode } from "titan-raft"
 *
 * const Node = RaftNode.layer({ configuration: Configuration.ofVoters(["n1", "n2", "n3"]) }).pipe(
 *   Layer.provide(KeyValueStore.layer)
 * )
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<StateMachine> = layerWithLimits({})
