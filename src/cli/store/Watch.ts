/** `titan watch`: prints the changes of keys, or runs a command for each, until Ctrl-C. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { Change, Changes, KeyValueClient, WatchOptions } from "../../layers/kv/KeyValueClient.ts"
import { SubscriptionFailed } from "../../services/errors/RaftErrors.ts"
import * as Client from "../Client.ts"
import * as Executable from "../Executable.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as Sources from "../settings/Sources.ts"
import { stopGracefully, stopOnHangUps } from "../Signals.ts"
import * as OutputErrors from "../text/OutputErrors.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as ChangeHandler from "./ChangeHandler.ts"
import * as KeyFormatting from "./KeyFormatting.ts"
import * as StoreJson from "./StoreJson.ts"
import * as StoreRequest from "./StoreRequest.ts"

/** Example: `12  put     config/port  8080  (before: 80)`. */
const text = (change: Change): string => {
  const { previous, revision, type } = change
  const before = previous === undefined ? [] : [`(before: ${KeyFormatting.value(previous.value)})`]
  const value = type === "put" ? [KeyFormatting.value(change.value)] : []
  return [revision, type.padEnd("delete".length), KeyFormatting.key(change), ...value, ...before].join("  ")
}

interface Flags extends Client.Flags {
  readonly prefix: string
  readonly command: ReadonlyArray<string>
  readonly key: boolean
  readonly from: Option.Option<number>
  readonly after: Option.Option<string>
  readonly previous: boolean
  readonly only: Option.Option<"put" | "delete">
}

const toOptions = ({ after, from, only, previous }: Flags): WatchOptions => ({
  previous,
  ...(Option.isSome(only) ? { only: only.value } : {}),
  ...(Option.isSome(from) ? { from: from.value } : {}),
  ...(Option.isSome(after) ? { after: after.value } : {})
})

/** Tells on stderr where the watch begins, so that a mistyped prefix is noticed. */
const announce = ({ command, key, prefix }: Flags, { revision }: Changes) => {
  const keys = key ? `the key ${JSON.stringify(prefix)}` : `keys that start with ${JSON.stringify(prefix)}`
  const what = command.length === 0 ? "" : `, and running ${command.join(" ")} for each change`
  return Console.error(
    `watching ${prefix === "" ? "all keys" : keys} after revision ${revision}${what}; Ctrl-C ends it`
  )
}

const watch = Effect.fnUntraced(function*(flags: Flags) {
  const { command, key, prefix } = flags
  const keys = key ? { key: yield* Client.validKey(prefix) } : { prefix: yield* StoreRequest.validPrefix(prefix) }
  if (Option.isSome(flags.from) && Option.isSome(flags.after)) {
    return yield* usageError("--from and --after: give only one of them")
  }
  const problem = command[0] === undefined ? undefined : Executable.executableProblem(command[0])
  if (problem !== undefined) {
    // In `titan watch -- COMMAND`, PREFIX is missing, so the parser takes the command's first word
    // as PREFIX. Report a missing PREFIX only if the remaining words can't be run as a command,
    // because a user may put a PREFIX that begins with a dash after `--` on purpose.
    const missing = Executable.missingArgument("watch", ["PREFIX"], flags, yield* Sources.Sources)
    return yield* missing ?? new CommandFailed({ ...problem, message: problem.message, exitCode: failed })
  }
  yield* stopGracefully
  yield* stopOnHangUps
  const onChange = (change: Change) =>
    command.length === 0
      ? Client.print(flags, StoreJson.change(change), text(change))
      : ChangeHandler.run(command, change, flags.json ? JSON.stringify(StoreJson.change(change)) : undefined)
  let hasBegun = false
  const onChanges = Effect.fnUntraced(function*(changes: Changes) {
    if (!hasBegun && !flags.json) yield* announce(flags, changes)
    hasBegun = true
    yield* Effect.forEach(changes.changes, onChange, { discard: true })
  })
  let isWaiting = false
  // Retry until the watch has begun, because the cluster may start later than this program. Once
  // the watch has begun, the client reconnects by itself.
  const waits = Effect.fnUntraced(function*(error: unknown) {
    if (hasBegun || !(error instanceof SubscriptionFailed) || !error.canRetry) return false
    if (!isWaiting) yield* StandardError.warn(`the watch waits for the cluster: ${error.message}`)
    isWaiting = true
    return true
  })
  const watching = (store: KeyValueClient["Service"]) =>
    Effect.retry(Stream.runForEach(store.watchRevisions(keys, toOptions(flags)), onChanges), {
      while: waits,
      schedule: Schedule.spaced("1 second")
    })
  yield* Effect.raceFirst(StoreRequest.read(flags, watching), OutputErrors.closed)
})

export const command = Command.make("watch", {
  prefix: Argument.String("PREFIX").pipe(
    Argument.withDescription("Watch the keys that start with this text; \"\": all keys")
  ),
  command: Argument.String("COMMAND").pipe(
    Argument.variadic(),
    Argument.withDescription(
      "Run this command for each change instead of printing it, one after the other. It gets the new value on stdin (with --json, the whole change), and the " +
        "variables TITAN_WATCH_TYPE (put or delete), TITAN_WATCH_KEY and TITAN_WATCH_REVISION. If it fails, the watch ends"
    )
  ),
  key: PlainFlag.boolean("key", "Watch only the key PREFIX, not all that start with it"),
  from: WholeNumber.flag("from").pipe(
    Flag.optional,
    Flag.withDescription("Begin with the changes of this revision; default: the next change")
  ),
  after: PlainFlag.optionalText(
    "after",
    "Go on after this position, which --json prints with each change. Unlike --from, it also notices that the cluster was restored from a backup"
  ),
  previous: PlainFlag.boolean("previous", "Also print each key as it was before the change"),
  only: Flag.Literals("only", ["put", "delete"]).pipe(
    Flag.optional,
    Flag.withDescription("Leave out changes of the other type")
  ),
  ...Client.flags
}, watch).pipe(
  Command.withDescription(
    "Print every change of some keys, in order, until Ctrl-C. If a server fails, the watch goes on at another one. Exit code 3: some changes no longer exist, " +
      "because the history was compacted"
  ),
  Command.withExamples([
    { command: "titan watch config/", description: "Print a line for each change" },
    {
      command: "titan watch config/nginx --key --only put -- sh -c 'cat > /etc/nginx/nginx.conf && nginx -s reload'",
      description: "Write the value to a file whenever it changes"
    }
  ])
)
