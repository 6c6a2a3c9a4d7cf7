/**
 * Gives the same options to real servers and to each kind of test cluster.
 *
 * @module-tag slow
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { assert, describe, it } from "vitest"
import { KeyValueClient, KeyValueStore, RaftClient, StateMachine } from "../../src/index.ts"
import { mib, outcome, tagged, text } from "./scenario.ts"
import { served, simulated, targets, tested } from "./targets.ts"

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
