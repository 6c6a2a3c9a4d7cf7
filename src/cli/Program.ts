/** Runs a command line with the subcommands that it needs, and ends the process. */
import * as Cause from "effect/Cause"
import * as CliOutput from "effect/cli/CliOutput"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import type * as Context from "effect/Context"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as NodeRuntime from "../layers/http/platform/NodeRuntime.ts"
import * as NodeServices from "../layers/http/platform/NodeServices.ts"
import { version } from "../services/status/ServerStatus.ts"
import { propertiesOf } from "../support/Properties.ts"
import type * as Commands from "./Commands.ts"
import * as CommandSuggestions from "./CommandSuggestions.ts"
import * as Completions from "./Completions.ts"
import { CommandExited, CommandFailed, exitCodes, failed, usage } from "./ExitCodes.ts"
import * as EffectiveSettings from "./server/EffectiveSettings.ts"
import { inFewTurns } from "./server/FiberScheduler.ts"
import { OnServing } from "./server/OnServing.ts"
import * as Sources from "./settings/Sources.ts"
import { Stopping } from "./Signals.ts"
import * as StackTraces from "./StackTraces.ts"
import * as FlagSections from "./text/FlagSections.ts"
import * as OutputErrors from "./text/OutputErrors.ts"
import * as StandardError from "./text/StandardError.ts"

/** There is no command in the command line. */
class NoCommand extends Data.TaggedError("NoCommand") {}

/** The root command. It is created only once, because creating `--config` registers a setting. */
const root = Command.make("titan", {}, () => Effect.fail(new NoCommand())).pipe(
  Command.withSharedFlags({
    config: Sources.file("config", {
      meaning: "A TOML, YAML or JSON file with settings; flags and TITAN_… variables come before it",
      key: null
    }).pipe(Flag.optional)
  }),
  Command.withDescription(
    "Titan is a Raft engine for Effect. This command runs and operates its servers, with a linearizable key-value store. " +
      "Without arguments: one server on 127.0.0.1:7100 with its data in " +
      `./titan-data. Exit codes: ${exitCodes.map(([code, meaning]) => `${code} ${meaning}`).join(", ")}.`
  )
)

/** Returns the root command `titan` with these subcommands. */
export const titan = (subcommands: ReadonlyArray<Commands.Subcommand>) => Command.withSubcommands(root, subcommands)

/** Loads the subcommands that a command line needs. */
export type Load = (
  args: ReadonlyArray<string>,
  environment: NodeJS.ProcessEnv
) => Promise<ReadonlyArray<Commands.Subcommand>>

/** Prints a mistake in the command line. */
const presentMistake = (text: string): Effect.Effect<void> =>
  StandardError.print({ _tag: "Usage", message: text.replace(/^titan: /, ""), exitCode: usage }, text)

/**
 * Prints help that the user didn't ask for, as after a missing subcommand. Such help goes to stderr
 * as the message of a usage error.
 */
const presentedAsError = (event: CliOutput.Presenter.Event): Effect.Effect<void> =>
  Effect.contextWith((context: Context.Context<never>) =>
    Effect.updateService(
      CliOutput.defaultPresenter.present(event),
      Console.Console,
      (console) => ({
        ...console,
        log: (text: string) => Effect.runSyncWith(context)(presentMistake(text))
      })
    )
  )

/** Prints a short message for a mistake in the flags, instead of the whole help. */
const presenter = CliOutput.layerPresenter({
  present: (event) =>
    event._tag === "InvalidInvocation"
      ? Effect.flatMap(Sources.Sources, (sources) =>
        presentMistake(
          [
            ...event.errors.map((error) =>
              `titan: ${
                EffectiveSettings.withOrigins(
                  CommandSuggestions.withSuggestion(error, sources.command !== undefined),
                  sources
                )
              }${error._tag === "MissingOption" ? EffectiveSettings.describePlaces(error.option) : ""}`
            ),
            ...(event.commandPath.includes("token") && event.errors.some(({ _tag }) => _tag === "UnexpectedArgument")
              ? ["Repeat --only for each right. Put a * in quotes, or the shell replaces it by names of files."]
              : []),
            `See ${event.commandPath.join(" ")} --help.`
          ].join("\n")
        ))
      : event._tag === "Help"
      ? event.reason === "Implicit" ? presentedAsError(event) : FlagSections.printHelp(event.helpDoc)
      : CliOutput.defaultPresenter.present(event)
})

/**
 * Prints an error to stderr, as JSON if the command was called with `--json`. Returns the exit
 * code.
 */
const reported = ({ exitCode, message, outcome, tag }: CommandFailed): Effect.Effect<number> =>
  Effect.as(
    StandardError.print({ _tag: tag ?? "Failed", message, outcome, exitCode }, `titan: ${message}`),
    exitCode
  )

const explained = (error: CommandFailed, sources: Sources.Opened): CommandFailed =>
  new CommandFailed({ ...error, message: EffectiveSettings.withOrigins(error.message, sources) })

/**
 * Default settings for `titan` without a subcommand, which start a cluster of one server. They
 * don't apply if the user has set `id`, `peer` or `join`.
 */
const alone = { id: "n1", peer: ["n1=http://127.0.0.1:7100"], "data-dir": "./titan-data" }

const run = Effect.fnUntraced(function*(
  args: ReadonlyArray<string>,
  sources: Sources.Opened,
  subcommands: ReadonlyArray<Commands.Subcommand>
) {
  const isOfCluster = ["id", "peer", "join"].some((name) => Sources.isSaid(sources, name))
  const runCommand = Command.runWith(titan(subcommands), { version })
  yield* runCommand(args).pipe(
    Effect.catchTag("NoCommand", () =>
      runCommand(["serve", ...args]).pipe(
        Effect.provideService(Sources.Sources, isOfCluster ? sources : { ...sources, defaults: alone })
      )),
    Effect.provideService(Sources.Sources, sources)
  )
})

/** Returns whether the flag `--json` is given. After `--`, it belongs to another command. */
const isJson = (args: ReadonlyArray<string>): boolean => Sources.ownArguments(args).includes("--json")

/** Runs the command line `args`, and returns its exit code. */
export const program = (
  args: ReadonlyArray<string>,
  environment: NodeJS.ProcessEnv,
  load: Load
): Effect.Effect<number, never> =>
  Effect.gen(function*() {
    const subcommands = yield* Effect.promise(() => load(args, environment))
    const sources = yield* Sources.open(args, environment)
    const exitCode = yield* Effect.as(run(args, sources, subcommands), 0).pipe(
      Effect.catch((error) => {
        if (error instanceof CommandExited) return Effect.succeed(error.exitCode)
        // Any error other than `CommandFailed` is a mistake in the command line, which `presenter`
        // has already printed.
        return error instanceof CommandFailed
          ? reported(error.exitCode === usage ? explained(error, sources) : error)
          : Effect.succeed(usage)
      })
    )
    for (const problem of sources.unread.splice(0)) yield* StandardError.warn(problem)
    return exitCode
  }).pipe(
    Effect.provide([NodeServices.layer, presenter, Completions.layer]),
    // Standard output is for results. A server replaces the logger.
    Effect.provideService(Logger.LogToStderr, true),
    Effect.catch(reported),
    Effect.provide(isJson(args) ? Logger.layer([StandardError.jsonLogger]) : Layer.empty),
    Effect.provideService(StandardError.IsJson, isJson(args))
  )

/** Writes the last line of a process that has failed. */
const writeFailure = (args: ReadonlyArray<string>, message: string): void => {
  const line = isJson(args) ? JSON.stringify({ _tag: "Failed", message, exitCode: failed }) : `titan: ${message}`
  process.stderr.write(`${line}\n`)
}

const ignoreSignal = (): void => {}

/**
 * Exits with `exitCode`, or with a failure if standard output could not be written. It first waits
 * for one turn of the event loop, because a stream reports a write error only then.
 */
const ended = (args: ReadonlyArray<string>, exitCode: number, onExit: (exitCode: number) => void): void => {
  // After a success, the process may still wait for a slow reader of its output. Stop ignoring
  // signals, so that Ctrl-C can end that wait.
  if (exitCode === 0) process.off("SIGINT", ignoreSignal).off("SIGTERM", ignoreSignal)
  setImmediate(() => {
    const problem = exitCode === 0 ? OutputErrors.lost() : undefined
    if (problem !== undefined) writeFailure(args, problem)
    onExit(problem === undefined ? exitCode : failed)
  })
}

const describeDefect = (cause: Cause.Cause<unknown>): string => {
  const { code, message, name } = propertiesOf(Cause.squash(cause))
  if (name === "NotCapable") return `Deno denies a permission: ${message}`
  if (code === "ERR_ACCESS_DENIED") return `node --permission denies an access: ${message}`
  return `a defect, which is a mistake in Titan itself: ${StackTraces.toSources(Cause.pretty(cause))}`
}

/** Runs the command and ends the process. */
export const main = (
  args: ReadonlyArray<string>,
  environment: NodeJS.ProcessEnv,
  load: Load,
  onServing = (): void => {}
): void => {
  OutputErrors.guard()
  const stopping = { exitCode: 130 }
  const running = program(args, environment, load).pipe(
    Effect.provideService(Stopping, stopping),
    Effect.provideService(OnServing, onServing)
  )
  // `runMain` removes its own signal listeners before the teardown. Without the listeners added
  // here, a signal during the teardown would kill the process, and the command's exit code would be
  // lost.
  process.on("SIGINT", ignoreSignal).on("SIGTERM", ignoreSignal)
  NodeRuntime.runMain(inFewTurns(running), {
    disableErrorReporting: true,
    teardown: (exit, onExit) => {
      if (Exit.isSuccess(exit)) return ended(args, Number(exit.value), onExit)
      if (Cause.hasInterruptsOnly(exit.cause)) return onExit(stopping.exitCode)
      writeFailure(args, describeDefect(exit.cause))
      onExit(failed)
    }
  })
}
