/** The options of a cluster with one server, and a machine for it. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../src/layers/http/Tokens.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import { directory } from "../cli/titan.ts"
import { freePorts } from "../processes/LocalCluster.ts"

export const single = Effect.gen(function*() {
  return { id: "n1", peers: { n1: `http://127.0.0.1:${yield* freePorts(1)}` }, directory: yield* directory }
})

const operator = Tokens.create("operator", "admin")

/** The headers of a request with the token of `withTokens`. */
export const asOperator = { authorization: `Bearer ${operator.token}` }

/** The options that make a server require tokens, as a shared port does. */
export const withTokens = Effect.map(directory, (path) => {
  const tokens = join(path, "tokens")
  writeFileSync(tokens, `${operator.line}\n`, { mode: 0o600 })
  return { tokens, token: operator.token }
})

export const Total = StateMachine.reducer({
  command: Schema.Int,
  state: Schema.Int,
  initial: 0,
  apply: (total, add) => total + add
})
