/**
 * Runs a whole cluster of your state machine in memory, and checks it continuously. Every step of
 * every node is checked against the invariants of the Raft core (`checkState` and `checkStep`). The
 * safety properties of the Raft paper's Figure 3 are checked across all nodes.
 *
 * @since 0.1.0
 */
import type * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type { KeyValueClient } from "../layers/kv/KeyValueClient.ts"
import type { RaftClient } from "../services/RaftClient.ts"
import type { LayerOptions, Options } from "./cluster/ClusterOptions.ts"
import * as Program from "./cluster/Program.ts"
import type { TestCluster } from "./ClusterAssembly.ts"
import * as ClusterAssembly from "./ClusterAssembly.ts"

export type { LayerOptions, NodeChanges, Options, TestedLayers } from "./cluster/ClusterOptions.ts"
export { realWork, TestCluster, whileTimePasses } from "./ClusterAssembly.ts"
export type { Observed } from "./rules/Observed.ts"
export { type Invariant, withInvariant } from "./rules/StateInvariants.ts"

/**
 * Starts a cluster that runs until the scope of the test closes.
 *
 * **Details**
 *
 * A node that breaks a property stops, and the test fails when its scope closes.
 *
 * **Gotchas**
 *
 * Under TestClock nothing happens until the test advances the time. Use `whileTimePasses` for
 * anything that waits for an election or a message, or use {@link layer} instead.
 *
 * **Example** (An acknowledged write survives its leader)
 *
 * ```ts
 * import { assert, it } from "@effect/vitest"
 * import { Effect } from "effect"
 * import { TestClock } from "effect/testing"
 * import { KeyValueClient, KeyValueStore } from "titan-raft"
 * import { TestCluster } from "titan-raft/testing"
 *
 * it.effect("an acknowledged value survives the crash of the leader", () =>
 *   Effect.gen(function*() {
 *     const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
 *     const store = KeyValueClient.make(cluster.client)
 *     yield* TestCluster.whileTimePasses(store.put("greeting", "hello"))
 *
 *     yield* cluster.crash((yield* cluster.leader) ?? "nobody")
 *     yield* TestClock.adjust("1 second")
 *     const found = yield* TestCluster.whileTimePasses(store.get("greeting"))
 *     assert.strictEqual(found._tag, "Some")
 *   }))
 * ```
 *
 * @category constructors
 * @since 0.1.0
 */
export const make = (options: Options): Effect.Effect<TestCluster, never, Scope.Scope> =>
  ClusterAssembly.make(options, Program.make)

/**
 * Provides a cluster, its clients, and a `TestClock` that advances by itself while a call waits.
 *
 * **Details**
 *
 * The clock replaces the test's own, so add this layer with `Layer.provideMerge`. While the test
 * waits, up to a minute passes by itself. `TestClock.adjust` moves the clock further, and idle time
 * costs nothing. The seed also decides the numbers of `Random`.
 *
 * **Example** (A job runs after 30 days, although the leader crashes)
 *
 * ```ts
 * import { assert, it } from "@effect/vitest"
 * import { Effect, Schema } from "effect"
 * import { TestClock } from "effect/testing"
 * import { JobQueue } from "titan-raft"
 * import { TestCluster } from "titan-raft/testing"
 *
 * it.effect("reminds after 30 days", () =>
 *   Effect.gen(function*() {
 *     const cluster = yield* TestCluster.TestCluster
 *     const reminders = yield* JobQueue.make({ name: "reminders", payload: Schema.String })
 *     const sent: Array<string> = []
 *     yield* Effect.forkChild(reminders.work((to) => Effect.sync(() => void sent.push(to))))
 *     yield* reminders.add("ada@example.org", { delay: "30 days" })
 *
 *     yield* cluster.crash(yield* cluster.awaitLeader)
 *     yield* TestClock.adjust("30 days")
 *     assert.deepStrictEqual(sent, ["ada@example.org"])
 *   }).pipe(Effect.provide(TestCluster.layer({ seed: 1 }))))
 * ```
 *
 * @category layers
 * @since 0.2.0
 */
export const layer = (options: LayerOptions = {}): Layer.Layer<TestCluster | RaftClient | KeyValueClient> =>
  ClusterAssembly.layer(options, Program.make)
