/**
 * `titan --completions SHELL`: extends the shell completions of `effect/cli`, so that a flag's
 * value completes to a file, a directory, or one of a few words. `Setting.ts` says which of these a
 * flag takes.
 */
import * as CliConfig from "effect/cli/CliConfig"
import * as Completions from "effect/cli/Completions"
import * as GlobalFlag from "effect/cli/GlobalFlag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Setting from "./settings/Setting.ts"

const flagType = ({ name, type }: Completions.FlagDescriptor): Completions.FlagType => {
  const known = Setting.named(name)?.type
  if (type._tag !== "String" || known === undefined) return type
  if (known.kind === "word") return { _tag: "Choice", values: known.choices ?? [] }
  return known.kind === "file" || known.kind === "directory" ? { _tag: "Path", pathType: known.kind } : type
}

/** Describes `--help`, which is added to the completions of every command. */
const help: Completions.FlagDescriptor = {
  name: "help",
  aliases: ["h"],
  description: "Show help",
  type: { _tag: "Boolean" },
  negation: false
}

/** Says which arguments complete to paths. The key is the argument's name in the help text. */
const paths: Readonly<Record<string, Completions.ArgumentType>> = {
  FILE: { _tag: "Path", pathType: "file" },
  "FILE|LOCATION": { _tag: "Path", pathType: "either" },
  DIR: { _tag: "Path", pathType: "directory" }
}

const refined = (command: Completions.CommandDescriptor): Completions.CommandDescriptor => ({
  ...command,
  arguments: command.arguments.map((argument) => ({ ...argument, type: paths[argument.name] ?? argument.type })),
  flags: [...command.flags.map((flag) => ({ ...flag, type: flagType(flag) })), help],
  subcommands: command.subcommands.map(refined)
})

const flag = GlobalFlag.Action({
  flag: GlobalFlag.Completions.flag,
  run: (shell, { command }) =>
    Option.match(shell, {
      onNone: () => Effect.void,
      onSome: (name) => Console.log(Completions.generate(command.name, name, refined(Completions.fromCommand(command))))
    })
})

/**
 * Replaces the built-in `--completions` by the one above. Also removes the global `--log-level`,
 * because only `titan serve` has a log, and it declares its own `--log-level`.
 */
export const layer = CliConfig.layer({
  builtIns: GlobalFlag.BuiltIns.filter((one) => one !== GlobalFlag.LogLevel)
    .map((one) => one === GlobalFlag.Completions ? flag : one)
})
