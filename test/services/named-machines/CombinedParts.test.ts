/** Tests everything that a node asks of its state machine, for a machine beside the store. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { requestTo, StateMachine } from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { instanceOf } from "../instanceOf.ts"

const { whileTimePasses } = TestCluster
const encoder = new TextEncoder()
const decoder = new TextDecoder()
const bytes = (text: string): Uint8Array => encoder.encode(text)

/** A machine over bytes with every optional member. Its state is a list of commands. */
const makeList = (): StateMachine["Service"] => {
  let commands: ReadonlyArray<string> = []
  return {
    apply: (committed) =>
      Effect.sync(() =>
        committed.map(({ command }) => {
          commands = [...commands, decoder.decode(command)]
          return bytes(`${commands.length}`)
        })
      ),
    query: (query) => Effect.sync(() => bytes(`${decoder.decode(query)}: ${commands.join()}`)),
    snapshot: Effect.sync(() => Stream.fromArray(commands.map((command) => bytes(`${command} `)))),
    restore: (content) =>
      Effect.map(Stream.mkUint8Array(content), (all) => void (commands = decoder.decode(all).trimEnd().split(" "))),
    subscribe: (request) => Stream.make(request, bytes(`${commands.length}`)),
    whileLeading: ({ propose }) => Effect.andThen(Effect.ignore(propose(bytes("led"))), Effect.never),
    isFullFor: (command) => decoder.decode(command) === "large",
    limits: () => [{ name: "commands", used: commands.length, max: 10 }],
    roleFor: (kind, request) => kind === "command" && decoder.decode(request) === "reset" ? "admin" : undefined
  }
}

const machines = { list: Layer.sync(StateMachine, makeList) }

const forms = [
  { form: "object", make: makeList },
  { form: "instance of a class", make: () => instanceOf(makeList()) }
]

describe("a machine of one's own beside the store", () => {
  it.effect("has fixed rules only if it declares them, whatever its name", () =>
    Effect.gen(function*() {
      for (const hasFixedRules of [true, false]) {
        const list = Layer.sync(StateMachine, () => ({ ...makeList(), nodeHooks: { hasFixedRules } }))
        const combined = yield* Effect.provide(StateMachine, KeyValueStore.layerWithMachines({ "sql.list": list }))
        assert.strictEqual(combined.nodeHooks?.hasFixedRules, hasFixedRules)
      }
    }))

  it.effect.each(forms)("does all of its work as an $form", ({ make }) =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithMachines({ list: Layer.sync(StateMachine, make) })
      const cluster = yield* TestCluster.make({ size: 3, stateMachine, seed: 1, settings: { logTailEntriesMax: 0 } })
      const { client } = cluster
      const ask = (query: string) =>
        Effect.map(client.read(requestTo("list", bytes(query))), (answer) => decoder.decode(answer))
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual(decoder.decode(yield* whileTimePasses(client.propose(requestTo("list", bytes("a"))))), "2")
      assert.strictEqual(yield* whileTimePasses(ask("now")), "now: led,a")

      const followed = RaftClient.subscribe(client, requestTo("list", bytes("follow")))
      const seen = yield* whileTimePasses(Stream.runCollect(Stream.take(followed, 2)))
      assert.deepStrictEqual([...seen].map((message) => decoder.decode(message)), ["follow", "2"])

      const refused = yield* whileTimePasses(Effect.flip(client.propose(requestTo("list", bytes("large")))))
      assert.deepInclude(refused, { _tag: "DiskFull", isStoreFull: true })

      const node = cluster.node((yield* cluster.leader) ?? "nobody")
      const limits = (yield* node.status).limits ?? []
      assert.deepInclude(limits, { name: "list-commands", used: 2, max: 10 })
      assert.strictEqual(limits[0]?.name, "store-bytes")
      const roles = ["a", "reset"].map((command) => node.roleFor?.("command", requestTo("list", bytes(command))))
      assert.deepStrictEqual(roles, ["write", "admin"])

      yield* TestClock.adjust("1 second")
      for (const id of cluster.ids) {
        yield* whileTimePasses(cluster.node(id).takeSnapshot)
        yield* cluster.crash(id)
        yield* whileTimePasses(cluster.restart(id))
        yield* TestClock.adjust("2 seconds")
      }
      assert.match(yield* whileTimePasses(ask("later")), /^later: led,a/)
    }))

  it.effect("answers requests for a machine that the servers don't have with its name", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithMachines(machines)
      const { client } = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      const answer = yield* whileTimePasses(client.read(requestTo("lst", bytes("now"))))
      assert.include(decoder.decode(answer), "this server has no state machine")
      const followed = RaftClient.subscribe(client, requestTo("lst", bytes("follow")))
      const error = yield* whileTimePasses(Effect.flip(Stream.runDrain(followed)))
      assert.deepInclude(error, { reason: "Refused", message: "this server has no state machine \"lst\"" })
    }))
})
