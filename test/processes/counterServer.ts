/** Serves a machine of `counters.ts` with the Titan at a path. */
import * as Effect from "effect/Effect"
import type * as Current from "../../src/index.ts"
import { first, second } from "./counters.ts"

const [path = "", release, id = "", directory = "", ...urls] = process.argv.slice(2)
const titan: typeof Current = await import(path)
const peers = Object.fromEntries(urls.map((url, i) => [`n${i + 1}`, url]))
const counter = release === "first" ? first(titan).live : second(titan).live

await Effect.runPromise(titan.Server.run({ id, peers, directory, machines: { counter } }))
