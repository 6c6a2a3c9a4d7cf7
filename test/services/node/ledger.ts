/** Versions of a ledger, and a single server that runs one. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Schema from "effect/Schema"
import { ofVoters } from "../../../src/domain/Configuration.ts"
import * as TransportMemory from "../../../src/layers/peer/TransportMemory.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as RaftNode from "../../../src/services/RaftNode.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import type { Storage, StorageError } from "../../../src/services/Storage.ts"

export interface Rules {
  readonly fee?: number
  readonly receipt?: string
  /** The error for an amount of 0. With `null`, that command succeeds. */
  readonly error?: string | null
  readonly result?: Schema.Codec<string | null>
  readonly state?: Schema.Codec<{ readonly cents: number }, unknown>
}

export const ledger = ({ error = "no amount", fee = 0, receipt = "done", result, state }: Rules = {}) =>
  StateMachine.make({
    command: Schema.Int,
    result: result ?? Schema.String as Schema.Codec<string | null>,
    query: Schema.Void,
    answer: Schema.Int,
    state: state ?? Schema.Struct({ cents: Schema.Int }),
    initial: { cents: 0 },
    apply: (before, cents) => {
      if (cents === 0 && error !== null) throw new Error(error)
      return { state: { ...before, cents: before.cents + cents - fee }, result: receipt }
    },
    respond: ({ cents }) => cents
  })

export const widerState = Schema.Struct({
  cents: Schema.Int,
  isOpen: Schema.optionalKey(Schema.Boolean)
})

export const serving = <A, E>(
  storage: Layer.Layer<Storage, StorageError>,
  machine: Layer.Layer<StateMachine.StateMachine>,
  use: (client: RaftClient.RaftClient["Service"]) => Effect.Effect<A, E>,
  loggers: ReadonlyArray<Logger.Logger<unknown, void>> = []
) => {
  const transport = TransportMemory.layer({ network: TransportMemory.makeNetwork({ seed: 1 }), id: "n1" })
  const node = Layer.provide(RaftNode.layer({ configuration: ofVoters(["n1"]) }), [storage, transport, machine])
  return Effect.flatMap(RaftClient.RaftClient, use).pipe(
    Effect.provide(Layer.provide(RaftClient.layerNode(), node), { local: true }),
    Effect.provide(Logger.layer(loggers))
  )
}
