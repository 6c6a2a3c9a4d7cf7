import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import * as Titan from "../../src/engine.ts"

const Sum = Titan.StateMachine.reducer({ command: Schema.Int, state: Schema.Int, initial: 0, apply: (a, b) => a + b })

const transports = {
  memory: Titan.TransportMemory.layer({ network: Titan.TransportMemory.makeNetwork({ seed: 1 }), id: "n2" }),
  socket: Titan.TransportSocket.layer({ id: "n2", urls: new Map() })
}

const start = (transport: keyof typeof transports, voters: ReadonlyArray<string>) =>
  Titan.RaftNode.layer({ configuration: Titan.Configuration.ofVoters(voters) }).pipe(
    Layer.provide([transports[transport], Sum.layer]),
    Layer.provide(Titan.StorageMemory.layer({ disk: Titan.StorageMemory.makeDisk({ clusterId: "a", nodeId: "n1" }) })),
    Layer.build
  )

const advice = /nodeId "n1".*id "n2".*give both Layers the same id/

it.effect.each(["memory", "socket"] as const)(
  "a node refuses a %s transport with another id",
  (transport) =>
    Effect.gen(function*() {
      for (const voters of [["n1", "n2"], ["n2"]]) {
        const error = yield* Effect.flip(start(transport, voters))
        assert.strictEqual(error._tag, "SettingsError")
        assert.match(error.message, advice)
      }
    })
)

it.effect("a node that is alone starts with a warning", () =>
  Effect.gen(function*() {
    const lines: Array<unknown> = []
    yield* Effect.provide(start("memory", ["n1"]), Logger.layer([Logger.make(({ message }) => lines.push(message))]))
    assert.match(lines.join("\n"), advice)
  }))
