/** `titan delete --prefix`: deletes all keys that start with a text. */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { usageError } from "../Outcome.ts"
import * as StoreRequest from "./StoreRequest.ts"

interface Flags extends Client.Flags {
  readonly key: string
  readonly ifRevision: Option.Option<number>
  readonly yes: boolean
}

export const run = Effect.fnUntraced(function*(flags: Flags) {
  if (Option.isSome(flags.ifRevision)) {
    return yield* usageError("--if-revision: only for a single key, without --prefix")
  }
  const prefix = yield* StoreRequest.validPrefix(flags.key)
  // An unset variable in a script must not delete everything.
  if (prefix === "" && !flags.yes) {
    return yield* usageError(
      "nothing was deleted: the prefix is empty, which means all keys; to delete them all, add --yes"
    )
  }
  const { deleted, revision } = yield* Client.write(flags, (store) => store.deleteRange({ prefix }))
  if (deleted === 0) {
    const message = `no key starts with ${JSON.stringify(prefix)}`
    return yield* Client.toFailed({ _tag: "KeyNotFound", message })
  }
  yield* Client.print(flags, { revision, deleted }, `deleted ${counted(deleted, "key")} at revision ${revision}`)
})
