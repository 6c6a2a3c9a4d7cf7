/**
 * Gives the same options to real servers and to each kind of test cluster.
 *
 * @module-tag slow
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import { assert, describe, it } from "vitest"
import { KeyValueClient, KeyValueStore, RaftClient, Server, StateMachine } from "../../src/index.ts"
import { Simulation, TestCluster } from "../../src/testing.ts"
import type { ServerOptions } from "../../src/testing/cluster/ServerOptions.ts"
import { mib, outcome, tagOf, text, times } from "./scenario.ts"
import { place, targets } from "./targets.ts"

type Program<A> = Effect.Effect<A, unknown, RaftClient.RaftClient | KeyValueClient.KeyValueClient | Scope.Scope>

const tagged = Effect.match({ onSuccess: () => "ok", onFailure: tagOf })

const simulated = async <A>(options: ServerOptions, program: Program<A>): Promise<A | undefined> => {
  let result: A | undefined
  const ends = () => Effect.as(Effect.map(program, (value) => result = value), true)
  const service = {
    ...options,
    world: () => ({}),
    layer: () => Layer.empty,
    request: () => Effect.void,
    rules: { ends }
  }
  await Effect.runPromise(
    Simulation.checkService(service, { seeds: 1, size: 1, keep: [], faultyMs: 1000, settleMs: 3000 })
  )
  return result
}

const tested = <A>(options: TestCluster.LayerOptions, program: Program<A>): Promise<A> =>
  Effect.runPromise(Effect.provide(Effect.scoped(program), TestCluster.layer({ size: 1, ...options })))

const served = async <A>(options: object, program: Program<A>): Promise<A> => {
  const { options: own, remove } = await place()
  const layer = Layer.provide(Server.layer({ ...options, ...own }), Logger.layer([]))
  return Effect.runPromise(Effect.provide(Effect.scoped(program), layer)).finally(remove)
}

const put = (length: number) => KeyValueClient.KeyValueClient.use((store) => store.put("a", text(length)))

const Lengths = StateMachine.reducer({
  command: Schema.String,
  state: Schema.Record(Schema.String, Schema.Int),
  initial: { zebra: 0, ant: 0 },
  apply: (state, { length }) => ({ ...state, length })
})

const propose = (length: number) => RaftClient.RaftClient.use((client) => Lengths.on(client).propose(text(length)))

it.each<object>([
  { valueBytesMax: "9MiB" },
  { valueBytesMax: "much" },
  { storeBytesMax: 1000, historyBytesMax: 1000 },
  { quotas: ["shop"] },
  { sessions: 5, sessionsMax: 5 },
  { heartbeatMs: 500, electionTimeoutMs: "100-200" },
  { settings: { snapshotEntrys: 1 } },
  { client: { deadlineMs: -1 } },
  { client: { deadline: 1 } },
  { machines: { notes: {} } },
  { machines: { "sql.shop": { initial: {}, apply: () => 1 } }, databases: { shop: {} } },
  { databases: { shop: { migration: {} } } },
  { databases: { shop: { statementMsMax: 0 } } },
  { databases: { shop: { migrations: "no-such-directory" } } }
])("all refuse %j with the same words", async (options) => {
  const refusal = (start: Promise<unknown>) =>
    start.then(() => "accepted", (error) => `${error._tag}: ${error.message.split("; it has")[0]}`)
  const real = await refusal(served(options, Effect.void))
  assert.match(real, /^SettingsError/)
  assert.strictEqual(await refusal(tested(options, Effect.void)), real)
  assert.strictEqual(await refusal(targets.serveInMemory(options)), real)
  assert.strictEqual(await refusal(simulated(options, Effect.void)), real)
})

describe.each(Object.entries({ "Server.layer": served, "TestCluster.layer": tested, checkService: simulated }))(
  "%s",
  (_, run) => {
    it("limits values by default, and takes a higher limit", async () => {
      assert.strictEqual(await run({}, tagged(put(2 * mib))), "TooLarge")
      assert.strictEqual(await run({ valueBytesMax: "2MiB" }, tagged(put(2 * mib))), "ok")
    })

    it("takes the options of Raft and of the client", async () => {
      const program = Effect.gen(function*() {
        const client = yield* RaftClient.RaftClient
        const writes = yield* Effect.all(times(2, () => tagged(put(1))), { concurrency: 2 })
        return [writes, yield* tagged(client.transferLeadership("n9"))]
      })
      assert.deepStrictEqual(await run({ heartbeatMs: 100, client: { waitingMax: 1, deadlineMs: 30_000 } }, program), [
        ["ok", "Overloaded"],
        "ChangeRefused"
      ])
    })

    it("gives up a read at the client's deadline", async () => {
      const read = KeyValueClient.KeyValueClient.use((store) =>
        store.get("a", { consistency: "stale", minIndex: Number.MAX_SAFE_INTEGER })
      )
      assert.include(await run({ client: { deadlineMs: 50 } }, Effect.flip(read)), {
        _tag: "DeadlineExceeded",
        deadlineMs: 50
      })
    })

    it("tells the holder of a revoked lease", async () => {
      const program = Effect.gen(function*() {
        const store = yield* KeyValueClient.KeyValueClient
        const lease = yield* store.lease({ ttl: "3 seconds" })
        yield* store.leases.revoke(lease)
        return yield* tagged(lease.lost)
      })
      assert.strictEqual(await run({}, program), "LeaseLost")
    })
  }
)

describe.each(Object.entries({ "Server.layer": served, "TestCluster.layer": tested }))(
  "%s with stateMachine",
  (_, run) => {
    const stateMachine = Lengths.layer

    it("limits commands to 8 MiB, or to commandBytesMax", async () => {
      const both = Effect.all([tagged(propose(2 * mib)), tagged(propose(8 * mib))])
      assert.deepStrictEqual(await run({ stateMachine }, both), ["ok", "TooLarge"])
      assert.strictEqual(await outcome(run({ stateMachine, commandBytesMax: "1KiB" }, propose(1024))), "TooLarge")
    })

    it("begins with the initial state as it is stored", async () => {
      const Keys = StateMachine.reducer({
        command: Schema.String,
        state: Schema.Record(Schema.String, Schema.String),
        initial: { zebra: "", ant: "" },
        apply: (state) => ({ keys: Object.keys(state).join() })
      })
      const keys = RaftClient.RaftClient.use((client) => Keys.on(client).propose(""))
      assert.deepStrictEqual(await run({ stateMachine: Keys.layer }, keys), { keys: "ant,zebra" })
    })
  }
)

it("the store has its limit on values also as the stateMachine of a test cluster", async () => {
  for (const stateMachine of [KeyValueStore.layer, KeyValueStore.layerWithMachines({ lengths: Lengths })]) {
    assert.strictEqual(await outcome(tested({ stateMachine }, put(2 * mib))), "TooLarge")
  }
})
