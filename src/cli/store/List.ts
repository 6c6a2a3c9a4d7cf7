import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { listLimitDefault, listLimitMax } from "../../layers/kv/model/Limits.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed, usageError } from "../Outcome.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as Shown from "./Shown.ts"
import * as StoreRequest from "./StoreRequest.ts"

export const command = Command.make("list", {
  prefix: Argument.String("PREFIX").pipe(Argument.withDefault("")),
  limit: WholeNumber.flag("limit").pipe(
    Flag.withDefault(listLimitDefault),
    Flag.withDescription(
      `Maximum number of keys to print, 1 to ${listLimitMax}; the output is also limited to 4 MiB; default ${listLimitDefault}`
    )
  ),
  after: PlainFlag.optionalText("after", "Start with the first key after this one"),
  keysOnly: PlainFlag.boolean("keys-only", "Print only the keys, one on each line"),
  count: PlainFlag.boolean("count", "Print only the number of keys that start with PREFIX, regardless of --limit"),
  sortBy: Flag.Literals("sort-by", ["key", "value", "version", "createRevision", "revision"]).pipe(
    Flag.optional,
    Flag.withDescription("Order of the keys; default: key")
  ),
  descending: PlainFlag.boolean("descending", "Begin with the last key in this order"),
  revision: StoreRequest.revision,
  ...Client.reading,
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const { limit, prefix } = flags
    if (limit < 1 || limit > listLimitMax) return yield* usageError(`--limit ${limit}: expected 1 to ${listLimitMax}`)
    const isSorted = Option.isSome(flags.sortBy) || flags.descending
    if (flags.keysOnly || flags.count || isSorted || Option.isSome(flags.revision)) {
      return yield* (yield* Effect.promise(() => import("./ListRange.ts"))).run(flags)
    }
    const after = Option.isSome(flags.after) ? { after: flags.after.value } : {}
    const { answer: listed, staleness } = yield* Client.read(flags, { _tag: "List", prefix, limit, ...after })
    if (listed._tag !== "Listed") {
      return yield* new CommandFailed({ exitCode: failed, message: "the server's answer is not a list of keys" })
    }
    const { items, more, revision } = listed
    const rows = items.map((
      { key, value, ...item }
    ) => [Shown.text(key), `${item.revision}`, `${item.version}`, Shown.value(value)])
    yield* Client.print(
      flags,
      { items: items.map((item) => ({ ...item, value: Client.base64(item.value) })), revision, more, ...staleness },
      Table.format([["KEY", "REVISION", "VERSION", "VALUE"], ...rows])
    )
    if (more && !flags.json) yield* Console.error(Shown.more(items.at(-1)?.key ?? ""))
  })).pipe(Command.withDescription("List the keys that start with PREFIX, in order, with their values"))
