/**
 * `titan list` with options that servers before version 0.2 do not know, such as `--keys-only`.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Entry } from "../../layers/kv/Client.ts"
import * as Client from "../Client.ts"
import * as Table from "../text/Table.ts"
import * as Shown from "./Shown.ts"
import * as StoreJson from "./StoreJson.ts"
import * as StoreRequest from "./StoreRequest.ts"

export interface Flags extends Client.Flags, Client.Reading {
  readonly prefix: string
  readonly limit: number
  readonly after: Option.Option<string>
  readonly keysOnly: boolean
  readonly count: boolean
  /** Further options of the range, which the client checks. */
  readonly selection: object
  readonly revision: Option.Option<number>
}

const formatTable = (items: ReadonlyArray<Entry>): string => {
  const rows = items.map((item) => [Shown.key(item), `${item.revision}`, `${item.version}`, Shown.value(item.value)])
  return Table.format([["KEY", "REVISION", "VERSION", "VALUE"], ...rows])
}

export const run = Effect.fnUntraced(function*(flags: Flags) {
  const { keysOnly, limit } = flags
  const prefix = yield* StoreRequest.validPrefix(flags.prefix)
  const reading = yield* StoreRequest.parseReading(flags)
  const after = Option.isSome(flags.after) ? { after: flags.after.value } : {}
  const selection = flags.count ? { countOnly: true } : { keysOnly, limit, ...after, ...flags.selection }
  const { count, items, more, revision } = yield* StoreRequest.read(
    flags,
    (store) => store.range({ prefix }, { ...selection, ...reading })
  )
  if (flags.count) return yield* Client.print(flags, { count, revision }, String(count))
  const json = { items: items.map((item) => StoreJson.entry(item, keysOnly)), revision, more }
  const text = keysOnly ? items.map(Shown.key).join("\n") : formatTable(items)
  // Programs that read keys would take an empty line for a key.
  if (flags.json || text !== "") yield* Client.print(flags, json, text)
  const last = items.at(-1)
  if (more && last !== undefined && !flags.json) yield* Console.error(Shown.more(last.key))
})
