/**
 * `titan get` with `--prefix` or `--revision`, which servers before version 0.2 do not know.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Entry } from "../../layers/kv/Client.ts"
import * as Client from "../Client.ts"
import type { CommandFailed } from "../Outcome.ts"
import * as StandardOutput from "../text/StandardOutput.ts"
import * as Shown from "./Shown.ts"
import * as StoreJson from "./StoreJson.ts"
import * as StoreRequest from "./StoreRequest.ts"

export interface Flags extends Client.Flags, Client.Reading {
  readonly key: string
  readonly prefix: boolean
  readonly revision: Option.Option<number>
}

const one = Effect.fnUntraced(function*(flags: Flags) {
  const key = yield* Client.validKey(flags.key)
  const reading = yield* StoreRequest.parseReading(flags)
  const { items: [item] } = yield* StoreRequest.read(flags, (store) => store.range({ key }, reading))
  if (item === undefined) return yield* Client.notFound(key, reading.revision)
  if (!flags.json) return yield* Client.printBytes(item.value)
  yield* Client.print(flags, StoreJson.entry(item), "")
})

const lineBreak = new TextEncoder().encode("\n")

/** Returns the key and its unchanged value, each with a line break. */
const formatEntry = (item: Entry): Uint8Array =>
  Buffer.concat([new TextEncoder().encode(Shown.key(item)), lineBreak, item.value, lineBreak])

const noKey = (prefix: string): CommandFailed =>
  Client.toFailed({ _tag: "KeyNotFound", message: `no key starts with ${JSON.stringify(prefix)}` })

const several = Effect.fnUntraced(function*(flags: Flags) {
  const prefix = yield* StoreRequest.validPrefix(flags.key)
  const reading = yield* StoreRequest.parseReading(flags)
  const { items, revision } = yield* StoreRequest.read(
    flags,
    Effect.fnUntraced(function*(store) {
      const { entries, revision } = yield* StoreRequest.snapshot(store, prefix, reading)
      return { items: yield* Stream.runCollect(entries), revision }
    })
  )
  if (items.length === 0) return yield* noKey(prefix)
  if (flags.json) {
    return yield* Client.print(flags, { items: items.map((item) => StoreJson.entry(item)), revision, more: false }, "")
  }
  yield* StandardOutput.write(Stream.map(Stream.fromIterable(items), formatEntry))
})

export const run = (flags: Flags) => flags.prefix ? several(flags) : one(flags)
