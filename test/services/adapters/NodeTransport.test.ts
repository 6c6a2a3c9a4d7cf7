import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { adapt, carrierOf, type NodeInbound } from "../../../src/services/adapters/NodeTransport.ts"
import * as Eager from "../../../src/services/scheduling/Eager.ts"
import { type Inbound, Transport } from "../../../src/services/Transport.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { Visits } from "../ownLayers.ts"
import { observed } from "./decorators.ts"

/** Returns all messages of a short run, and the names of all members of a transport. */
const run = Effect.fnUntraced(
  function*(observedNames: ReadonlyArray<string>) {
    const sent: Array<unknown> = []
    let names: ReadonlyArray<string> = []
    const decorator = Effect.map(Transport, (standard) => {
      const { inbound: _, ...defaults } = adapt(standard)
      const complete = {
        ...defaults,
        isWaiting: () => false,
        moved: () => new Map(),
        ...standard
      } as Transport["Service"]
      names = Object.keys(complete).filter((name) => !name.startsWith("sendNo"))
      return observed(complete, observedNames)
    })
    const { client } = yield* TestCluster.make({
      size: 2,
      seed: 1,
      stateMachine: Visits.layer,
      transport: (_, standard) => Layer.provide(Layer.effect(Transport, decorator), standard),
      tap: ({ message, to }) => void sent.push({ to, message })
    })
    assert.strictEqual(yield* TestCluster.whileTimePasses(Visits.on(client).propose(1)), 1)
    return { names, sent: [...sent] }
  },
  Effect.scoped,
  Effect.provide(Layer.fresh(TestClock.layer()))
)

describe("the adapter of a transport", () => {
  it.effect("sends the same messages if a decorator observes any member", () =>
    Effect.gen(function*() {
      const { names, sent } = yield* run([])
      assert.lengthOf(names, 18)
      assert.isNotEmpty(sent)
      for (const name of names) assert.deepEqual((yield* run([name])).sent, sent, name)
    }), { tags: "slow" })

  it.effect("calls a send that the program sets later", () =>
    Effect.gen(function*() {
      const sent: Array<string> = []
      const transport = {
        send: Eager.lazy<[string], void>(() => Effect.void),
        reconfigure: () => Effect.void,
        contacts: Effect.succeed([]),
        inbound: () => Effect.void
      }
      const adapted = adapt(transport)
      transport.send = (to) => Effect.sync(() => void sent.push(to))
      const message = carrierOf({ topic: "a", body: "" })
      yield* adapted.send("n2", message)
      yield* adapted.sendNow("n3", message)
      assert.deepEqual(sent, ["n2", "n3"])
    }))

  it.effect("tells notes from answers to snapshots", () =>
    Effect.gen(function*() {
      const note = { topic: "pages?", body: "a b" }
      const { note: text, ...answer } = carrierOf(note)
      assert.strictEqual(text, "pages? a b")
      const given = [carrierOf(note), answer, { ...answer, note: "" }]
        .map((message): Inbound => ({ _tag: "Received", from: "n2", message }))
      const events: Array<NodeInbound> = []
      yield* adapt({
        send: () => Effect.void,
        reconfigure: () => Effect.void,
        contacts: Effect.succeed([]),
        inbound: (deliver) => Effect.sync(() => given.forEach(deliver))
      }).inbound((event) => void events.push(event))
      assert.deepEqual(events, [{ _tag: "Note", from: "n2", note }, ...given.slice(1)])
    }))
})
