import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import { PeerInbox } from "../../src/layers/peer/connections/PeerInbox.ts"
import * as TransportMemory from "../../src/layers/peer/TransportMemory.ts"
import * as ServerTransport from "../../src/server/ServerTransport.ts"
import { Storage } from "../../src/services/Storage.ts"
import { decorated } from "../services/ownLayers.ts"

it.effect("warns only if a replaced transport bypasses TLS", () =>
  Effect.gen(function*() {
    const memory = () => TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" })
    for (
      const [tls, transport, count] of [[{}, memory, 1], [undefined, memory, 0], [{}, decorated.transport, 0]] as const
    ) {
      const lines: Array<unknown> = []
      const options = { cluster: { id: "n1" } as never, security: { tls }, transport }
      const sockets = Layer.merge(memory(), Layer.succeed(PeerInbox, {} as never))
      yield* Layer.build(ServerTransport.layer(options, sockets)).pipe(
        Effect.provideService(Storage, { identity: { clusterId: "c" } } as never),
        Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(message))]))
      )
      assert.lengthOf(lines, count)
    }
  }))
