import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Client from "../Client.ts"
import * as PlainFlag from "../text/PlainFlag.ts"

export const command = Command.make("delete", {
  key: Argument.String("KEY"),
  ifRevision: Client.ifRevision,
  prefix: PlainFlag.boolean("prefix", "Delete all keys that start with KEY, together"),
  yes: PlainFlag.boolean("yes", "With --prefix and an empty KEY: really delete all keys of the store"),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    if (flags.prefix) return yield* (yield* Effect.promise(() => import("./DeleteRange.ts"))).run(flags)
    const key = yield* Client.validKey(flags.key)
    const condition = yield* Client.condition(flags.ifRevision)
    const result = yield* Client.write(flags, (store) => store.delete(key, condition))
    if (!result.deleted) return yield* Client.notFound(key)
    yield* Client.print(flags, { revision: result.revision, deleted: true }, `deleted at revision ${result.revision}`)
  })).pipe(Command.withDescription("Delete a key. Exit code 3: the key does not exist"))
