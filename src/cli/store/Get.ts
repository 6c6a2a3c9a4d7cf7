import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { Entry } from "../../layers/kv/KeyValueClient.ts"
import * as Client from "../Client.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardOutput from "../text/StandardOutput.ts"
import * as KeyFormatting from "./KeyFormatting.ts"
import * as StoreJson from "./StoreJson.ts"
import * as StoreRequest from "./StoreRequest.ts"

interface Flags extends Client.Flags, Client.Reading {
  readonly key: string
  readonly revision: Option.Option<number>
}

const past = Effect.fnUntraced(function*(flags: Flags) {
  const key = yield* Client.validKey(flags.key)
  const reading = yield* StoreRequest.parseReading(flags)
  const { items: [item] } = yield* StoreRequest.read(flags, (store) => store.range({ key }, reading))
  if (item === undefined) return yield* Client.notFound(key, reading.revision)
  if (!flags.json) return yield* Client.printBytes(item.value)
  yield* Client.print(flags, StoreJson.entry(item), "")
})

const lineBreak = new TextEncoder().encode("\n")

/** Returns the key and the raw bytes of its value, each followed by a line break. */
const formatEntry = (item: Entry): Uint8Array =>
  Buffer.concat([new TextEncoder().encode(KeyFormatting.key(item)), lineBreak, item.value, lineBreak])

const withPrefix = Effect.fnUntraced(function*(flags: Flags) {
  const prefix = yield* StoreRequest.validPrefix(flags.key)
  const reading = yield* StoreRequest.parseReading(flags)
  const { items, revision } = yield* StoreRequest.read(
    flags,
    Effect.fnUntraced(function*(store) {
      const { entries, revision } = yield* StoreRequest.snapshot(store, prefix, reading)
      return { items: yield* Stream.runCollect(entries), revision }
    })
  )
  if (items.length === 0) return yield* StoreRequest.noKey(prefix)
  if (flags.json) {
    return yield* Client.print(flags, { items: items.map((item) => StoreJson.entry(item)), revision, more: false }, "")
  }
  yield* StandardOutput.write(Stream.map(Stream.fromIterable(items), formatEntry))
})

export const command = Command.make(
  "get",
  {
    key: Argument.String("KEY"),
    prefix: PlainFlag.boolean("prefix", "Print all keys that start with KEY, each with its value on the next line"),
    revision: StoreRequest.revision,
    ...Client.reading,
    ...Client.flags
  },
  (flags) =>
    Effect.gen(function*() {
      if (flags.prefix) return yield* withPrefix(flags)
      if (Option.isSome(flags.revision)) return yield* past(flags)
      const key = yield* Client.validKey(flags.key)
      const { answer, staleness } = yield* Client.read(flags, { _tag: "Get", key })
      if (answer._tag !== "Found") return yield* Client.notFound(key)
      const { revision, value, version } = answer
      if (!flags.json) return yield* Client.printBytes(value)
      yield* Client.print(flags, { key, value: Client.base64(value), revision, version, ...staleness }, "")
    })
).pipe(
  Command.withDescription(
    "Print the unchanged value of a key. --json prints it in base64 with its revision and version, and for stale reads how old it may be. Exit code 3: the key does not exist"
  )
)
