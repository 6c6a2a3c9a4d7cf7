/** `titan lock`: runs a command while holding a lock in the cluster. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Lock from "../../features/coordination/Lock.ts"
import * as Semaphore from "../../features/coordination/Semaphore.ts"
import * as Client from "../Client.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as Sources from "../settings/Sources.ts"
import * as Duration from "../text/Duration.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as Contenders from "./Contenders.ts"
import * as LockFlags from "./LockFlags.ts"
import * as OncePerPeriod from "./OncePerPeriod.ts"
import * as RunWhileHeld from "./RunWhileHeld.ts"

interface Flags extends Client.Flags, LockFlags.Given {
  readonly wait: Option.Option<string>
  readonly oncePer: Option.Option<string>
  readonly shared: boolean
  readonly permits: Option.Option<number>
  readonly list: boolean
}

const parseWait = (wait: Option.Option<string>): Effect.Effect<number, CommandFailed> => {
  if (Option.isNone(wait)) return Effect.succeed(Infinity)
  return Duration.parseMs("--wait", wait.value, 0)
}

/** Returns an error message if the given flags and lock names can't be used together. */
const conflict = ({ oncePer, permits, shared }: Flags, names: ReadonlyArray<string>): string | undefined => {
  if (shared && Option.isSome(oncePer)) {
    return "--once-per: not with --shared, because several commands could begin at the same time"
  }
  if (Option.isSome(permits) && (shared || Option.isSome(oncePer))) return "--permits: not with --shared or --once-per"
  return names.length > 1 && (Option.isSome(permits) || Option.isSome(oncePer))
    ? `--permits and --once-per need one name, not ${names.length}`
    : undefined
}

const lock = Effect.fnUntraced(function*(given: Flags) {
  const { command: words = [] } = yield* Sources.Sources
  // The parser puts all words after the first name into `given.command`. Those before `--` are the
  // names of further locks, so separate them from the command.
  const others = words.length === 0 ? [] : given.command.slice(0, -words.length)
  const flags = { ...given, command: given.command.slice(others.length) }
  const names = [flags.name, ...others]
  if (flags.list) {
    return yield* Option.isSome(flags.permits)
      ? Contenders.print(flags, Semaphore.list, "holds", () => "permit")
      : Contenders.print(flags, Lock.list, "holds")
  }
  const command = yield* LockFlags.readCommand("lock", flags)
  const problem = conflict(flags, names)
  if (problem !== undefined) return yield* usageError(problem)
  const wait = yield* parseWait(flags.wait)
  const periodMs = yield* Effect.transposeOption(
    Option.map(flags.oncePer, (text) => Duration.parseMs("--once-per", text))
  )
  const once = yield* Effect.transposeOption(Option.map(periodMs, (ms) => OncePerPeriod.oncePer(ms, command.ttlMs)))
  const run = (held: Lock.Held) =>
    RunWhileHeld.run(command, held).pipe(Effect.map(({ exitCode }) => exitCode), Effect.tap(RunWhileHeld.keepExitCode))
  const options = { ...LockFlags.ofLock(flags, command), wait }
  const whileLocked = flags.shared ? Lock.withReadLock : Lock.withLock
  if (Option.isSome(flags.permits)) {
    const permits = { permits: flags.permits.value }
    return yield* RunWhileHeld.withStore(flags, Semaphore.withPermits(flags.name, permits, run, options))
  }
  yield* RunWhileHeld.withStore(
    flags,
    Option.isSome(once) ? once.value(flags.name, run, options) : whileLocked(names, run, options)
  )
})

export const command = Command.make("lock", {
  name: Argument.String("NAME").pipe(
    Argument.withDescription(
      "Name of the lock, any text. Several names before -- are several locks, which the command gets together"
    )
  ),
  command: LockFlags.command,
  wait: PlainFlag.optionalText(
    "wait",
    "Longest time to wait for the lock, or for a cluster that can't be reached, such as 30s or 5min; 0: don't wait; default: no limit"
  ),
  oncePer: PlainFlag.optionalText(
    "once-per",
    "Do nothing if a command has ended under this lock that was called less than half of this time earlier or later, on any machine. For cron: give the time between two runs, such as 1h or 24h"
  ),
  shared: PlainFlag.boolean("shared", "Share the lock with others that use --shared, but not with the rest"),
  permits: WholeNumber.flag("permits").pipe(
    Flag.optional,
    Flag.withDescription(
      "Let this many commands run at the same time, on all machines together. Give the same number everywhere"
    )
  ),
  list: PlainFlag.boolean("list", "Print who holds the lock and who waits for it, instead of running a command"),
  ...LockFlags.flags,
  ...Client.flags
}, lock).pipe(
  Command.withDescription(
    `Run a command while no other one runs under the same lock, on any machine. Prints nothing unless something fails. ${LockFlags.exitCodes}`
  ),
  Command.withExamples([
    {
      command: "titan lock report --wait 0 -- ./make-report.sh",
      description: "Make the report, unless another machine does"
    },
    {
      command: "titan lock report --once-per 1min --wait 50s -- ./make-report.sh",
      description: "In the crontab of several machines: make each report once"
    },
    {
      command: "titan lock downloads --permits 3 -- ./download.sh",
      description: "Download on at most three machines at the same time"
    },
    { command: "titan lock report --list", description: "Print who holds the lock" }
  ])
)
