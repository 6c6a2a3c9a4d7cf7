/** Starts a cluster of one server with databases in this process. */
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import { serve, type ServeOptions } from "../../../../src/promise.ts"
import * as Titan from "../../../cli/titan.ts"

/** With `hasTokens`, the server needs `tokens.read` or `tokens.write`. */
export const start = Effect.fnUntraced(function*(
  { archive, databases = { shop: {} }, hasTokens = false }: Pick<ServeOptions, "archive" | "databases"> & {
    hasTokens?: boolean
  } = {}
) {
  const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
  const directory = yield* Titan.directory
  const read = Tokens.create("reader", "read")
  const write = Tokens.create("writer", "write")
  const secured = { tokens: join(directory, "tokens"), token: write.token }
  if (hasTokens) writeFileSync(secured.tokens, `${read.line}\n${write.line}\n`, { mode: 0o600 })
  const options = { id: "n1", peers: { n1: url }, directory: join(directory, "n1"), log: () => {}, databases, archive }
  const titan = yield* Effect.acquireRelease(
    Effect.promise(() => serve(hasTokens ? { ...options, ...secured } : options)),
    (served) => Effect.promise(() => served.close())
  )
  for (const name of Object.keys(databases)) {
    yield* Effect.promise(() => titan.database(name).run("drop view if exists v"))
  }
  return { url, directory, titan, tokens: { read: read.token, write: write.token } }
})
