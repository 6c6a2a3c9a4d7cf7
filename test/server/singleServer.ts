/** The options of a cluster with one server, and a machine for it. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"

export const single = Effect.gen(function*() {
  return { id: "n1", peers: { n1: `http://127.0.0.1:${yield* freePorts(1)}` }, directory: yield* directory }
})

export const Total = StateMachine.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})
