import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Record from "effect/Record"
import type { Entry } from "../../layers/kv/KeyValueClient.ts"
import { listLimitDefault, listLimitMax } from "../../layers/kv/model/Limits.ts"
import * as Options from "../../layers/kv/model/OperationOptions.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as KeyFormatting from "./KeyFormatting.ts"
import * as StoreJson from "./StoreJson.ts"
import * as StoreRequest from "./StoreRequest.ts"

const toFlag = ({ parameter, text, type }: Options.Option): Flag.Flag<unknown> => {
  if (type === "flag") return Flag.map(PlainFlag.boolean(parameter, text), (isSet) => isSet || undefined)
  const flag: Flag.Flag<unknown> = type === "sort"
    ? Flag.Literals(parameter, Options.sortProperties)
    : WholeNumber.flag(parameter)
  return flag.pipe(Flag.optional, Flag.withDescription(text), Flag.map(Option.getOrUndefined))
}

/**
 * The options of a range read. `titan list` has its own code for the five that are picked out here.
 * Each remaining option (`selection`) becomes a flag whose value is passed to the store unchanged.
 */
const { after, countOnly: _, keysOnly, limit, revision: __, ...selection } = Options.range

interface Flags extends Client.Flags, Client.Reading {
  readonly prefix: string
  readonly keysOnly: boolean
  readonly count: boolean
  /** The values of the flags that are passed to the store unchanged, such as `--max-revision`. */
  readonly selection: Readonly<Record<string, unknown>>
  readonly revision: Option.Option<number>
}

type Row = Pick<Entry, "key" | "revision" | "version" | "value"> & Partial<Pick<Entry, "keyBytes">>

const print = Effect.fnUntraced(function*(flags: Flags, items: ReadonlyArray<Row>, json: { readonly more: boolean }) {
  const name = ({ key, keyBytes }: Row) =>
    keyBytes === undefined ? KeyFormatting.text(key) : KeyFormatting.key({ key, keyBytes })
  const rows = items.map((item) => [name(item), `${item.revision}`, `${item.version}`, KeyFormatting.value(item.value)])
  const text = flags.keysOnly
    ? items.map(name).join("\n")
    : Table.format([["KEY", "REVISION", "VERSION", "VALUE"], ...rows])
  // Print nothing if there are no keys, because a script would take an empty line for a key.
  if (flags.json || text !== "") yield* Client.print(flags, json, text)
  if (!json.more || flags.json) return
  const isByKey = (flags.selection["sortBy"] ?? "key") === "key"
  yield* Console.error(
    isByKey ? KeyFormatting.more(items.at(-1)?.key ?? "") : "more keys: raise --limit, or sort by key"
  )
})

const listRange = Effect.fnUntraced(function*(flags: Flags, page: { readonly limit: number; readonly after?: string }) {
  const { keysOnly } = flags
  const prefix = yield* StoreRequest.validPrefix(flags.prefix)
  const reading = yield* StoreRequest.parseReading(flags)
  for (const [name, { parameter }] of Object.entries(selection)) {
    const given = flags.selection[name]
    if (typeof given !== "number") continue
    // Refuse 0, because the store treats it as "no limit": `--max-revision 0` would list all keys.
    if (given < 1) return yield* usageError(`--${parameter} ${given}: expected a whole number from 1`)
    if (flags.count) return yield* usageError(`--${parameter}: not with --count, which counts all keys of the prefix`)
  }
  const options = flags.count ? { countOnly: true } : { keysOnly, ...page, ...flags.selection }
  const { count, items, more, revision } = yield* StoreRequest.read(
    flags,
    (store) => store.range({ prefix }, { ...options, ...reading })
  )
  if (flags.count) return yield* Client.print(flags, { count, revision }, String(count))
  const json = { items: items.map((item) => StoreJson.entry(item, keysOnly)), revision, more }
  yield* print(flags, items, json)
})

export const command = Command.make("list", {
  prefix: Argument.String("PREFIX").pipe(Argument.withDefault("")),
  limit: WholeNumber.flag(limit.parameter).pipe(
    Flag.withDefault(listLimitDefault),
    Flag.withDescription(
      `Maximum number of keys to print, 1 to ${listLimitMax}; the output is also limited to 4 MiB; default ${listLimitDefault}`
    )
  ),
  after: PlainFlag.optionalText(after.parameter, after.text),
  keysOnly: PlainFlag.boolean(keysOnly.parameter, "Print only the keys, one on each line"),
  count: PlainFlag.boolean("count", "Print only the number of keys that start with PREFIX, regardless of --limit"),
  selection: Record.map(selection, toFlag),
  revision: StoreRequest.revision,
  ...Client.reading,
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const { limit, prefix } = flags
    if (limit < 1 || limit > listLimitMax) return yield* usageError(`--limit ${limit}: expected 1 to ${listLimitMax}`)
    const page = Option.isSome(flags.after) ? { limit, after: flags.after.value } : { limit }
    const isSelected = Object.values(flags.selection).some((value) => value !== undefined)
    if (flags.keysOnly || flags.count || isSelected || Option.isSome(flags.revision)) {
      return yield* listRange(flags, page)
    }
    const { answer: listed, staleness } = yield* Client.read(flags, { _tag: "List", prefix, ...page })
    if (listed._tag !== "Listed") {
      return yield* new CommandFailed({ exitCode: failed, message: "the server's answer is not a list of keys" })
    }
    const { items, more, revision } = listed
    const shown = items.map((item) => ({ ...item, value: Client.base64(item.value) }))
    const json = { items: shown, revision, more, ...staleness }
    yield* print(flags, items, json)
  })).pipe(Command.withDescription("List the keys that start with PREFIX, in order, with their values"))
