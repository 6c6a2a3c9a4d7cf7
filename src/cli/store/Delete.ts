import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StoreRequest from "./StoreRequest.ts"

interface Flags extends Client.Flags {
  readonly key: string
  readonly ifRevision: Option.Option<number>
  readonly yes: boolean
}

const withPrefix = Effect.fnUntraced(function*(flags: Flags) {
  if (Option.isSome(flags.ifRevision)) {
    return yield* usageError("--if-revision: only for a single key, without --prefix")
  }
  const prefix = yield* StoreRequest.validPrefix(flags.key)
  // An empty prefix matches all keys, and may come from an unset variable in a script. So it needs
  // `--yes`.
  if (prefix === "" && !flags.yes) {
    return yield* usageError(
      "nothing was deleted: the prefix is empty, which means all keys; to delete them all, add --yes"
    )
  }
  const { deleted, revision } = yield* Client.write(flags, (store) => store.deleteRange({ prefix }))
  if (deleted === 0) return yield* StoreRequest.noKey(prefix)
  yield* Client.print(flags, { revision, deleted }, `deleted ${counted(deleted, "key")} at revision ${revision}`)
})

export const command = Command.make("delete", {
  key: Argument.String("KEY"),
  ifRevision: Client.ifRevision,
  prefix: PlainFlag.boolean("prefix", "Delete all keys that start with KEY, together"),
  yes: PlainFlag.boolean("yes", "With --prefix and an empty KEY: really delete all keys of the store"),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    if (flags.prefix) return yield* withPrefix(flags)
    const key = yield* Client.validKey(flags.key)
    const condition = yield* Client.condition(flags.ifRevision)
    const result = yield* Client.write(flags, (store) => store.delete(key, condition))
    if (!result.deleted) return yield* Client.notFound(key)
    yield* Client.print(flags, { revision: result.revision, deleted: true }, `deleted at revision ${result.revision}`)
  })).pipe(Command.withDescription("Delete a key. Exit code 3: the key does not exist"))
