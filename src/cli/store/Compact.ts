/** `titan compact`: deletes old revisions from the history of the key-value store. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Client from "../Client.ts"
import { usageError } from "../ExitCodes.ts"

const parseRevision = (text: string) =>
  /^[1-9]\d{0,15}$/.test(text)
    ? Effect.succeed(Number(text))
    : Effect.fail(usageError(`REVISION ${text}: expected a whole number from 1`))

export const command = Command.make("compact", {
  revision: Argument.String("REVISION").pipe(
    Argument.optional,
    Argument.withDescription("Delete the history up to and including this revision; default: all of it")
  ),
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const upTo = Option.isNone(flags.revision) ? undefined : yield* parseRevision(flags.revision.value)
    const { revision } = yield* Client.write(flags, (store) => store.compact(upTo))
    yield* Client.print(flags, { revision }, `the history up to revision ${revision} is deleted`)
  })).pipe(
    Command.withDescription(
      "Delete old history to free memory, which servers also do by themselves at --history-bytes-max. Present keys stay. Exit code 3: the revision is in the future"
    )
  )
