import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Client from "../Client.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StoreRequest from "./StoreRequest.ts"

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
      if (flags.prefix || Option.isSome(flags.revision)) {
        return yield* (yield* Effect.promise(() => import("./GetRange.ts"))).run(flags)
      }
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
