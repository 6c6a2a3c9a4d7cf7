/** Servers with state machines beside the store: restarts, backups, and other programs. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { join } from "node:path"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../src/server/Server.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { directory, runHere } from "../cli/titan.ts"
import { quietly } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"

const Total = StateMachine.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})

const reading = Effect.gen(function*() {
  const client = yield* RaftClient
  const found = yield* (yield* KeyValueClient).get("a")
  return [new TextDecoder().decode(Option.getOrThrow(found).value), yield* Total.on(client, "orders").read()]
})

describe("a server with the store and other state machines", () => {
  it.live("keeps all of them over restarts, backups and restores", () =>
    Effect.gen(function*() {
      const port = yield* freePorts(1)
      const root = yield* directory
      const url = `http://127.0.0.1:${port}`
      const options = { id: "n1", peers: { n1: url }, directory: join(root, "n1"), machines: { orders: Total } }
      const backup = join(root, "backup")
      const writing = Effect.gen(function*() {
        yield* (yield* KeyValueClient).put("a", "value")
        yield* Total.on(yield* RaftClient, "orders").propose(42)
        const saved = yield* runHere(["snapshot", "save", backup, "--endpoint", url])
        assert.strictEqual(saved.code, 0, saved.stderr)
      })
      yield* Effect.provide(writing, Server.layer(options))
      assert.deepStrictEqual(yield* Effect.provide(reading, Server.layer(options)), ["value", 42])

      const status = yield* runHere(["snapshot", "status", backup, "--json"])
      assert.strictEqual(status.code, 0, status.stderr)
      assert.deepInclude(JSON.parse(status.stdout), { keys: 1, machines: ["orders"], checksum: "ok" })
      const restored = join(root, "restored")
      const args = ["snapshot", "restore", backup, "--id", "n1", "--data-dir", restored, "--peer", `n1=${url}`]
      const done = yield* runHere(args)
      assert.strictEqual(done.code, 0, done.stderr)
      for (const machines of [undefined, { other: Total }]) {
        const error = yield* Effect.flip(
          Effect.provide(reading, Server.layer({ ...options, directory: restored, machines }))
        )
        assert.match(String(error), /has the state machine orders since entry \d+, and this program does not have it/)
      }
      assert.deepStrictEqual(
        yield* Effect.provide(reading, Server.layer({ ...options, directory: restored })),
        ["value", 42]
      )
    }).pipe(quietly), { tags: "slow" })
})

it.live("a server refuses to start if a wrapper hides one of its machines", () =>
  Effect.gen(function*() {
    const hiding = Effect.map(StateMachine.StateMachine, (machine): StateMachine.Service => ({
      apply: (commands) => machine.apply(commands),
      query: (query) => Effect.suspend(() => machine.query(query)),
      snapshot: Effect.suspend(() => machine.snapshot),
      restore: (content) => machine.restore(content)
    }))
    const orders = Layer.provide(Layer.effect(StateMachine.StateMachine, hiding), Total.layer)
    const peers = { n1: `http://127.0.0.1:${yield* freePorts(1)}` }
    const server = Server.layer({ id: "n1", peers, directory: yield* directory, machines: { orders } })
    assert.match(String(yield* Effect.flip(Layer.build(server))), /^SettingsError: a wrapper hides a state machine/)
  }).pipe(quietly))
