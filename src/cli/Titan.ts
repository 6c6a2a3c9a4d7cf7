/** The command line with all its subcommands. */
import type * as Effect from "effect/Effect"
import * as Commands from "./Commands.ts"
import * as Program from "./Program.ts"
import { configureV8 } from "./server/V8Options.ts"
import * as Sources from "./settings/Sources.ts"

export { titan } from "./Program.ts"

/**
 * Loads the subcommand that `args` name. Loads all of them where a list of all is needed: for help,
 * completions and suggestions, and to tell which variables and which entries of a settings file are
 * settings of another subcommand.
 */
const load: Program.Load = async (args, environment) => {
  const [name = ""] = args
  const isOne = Commands.isName(name) && !args.some((arg) => arg.startsWith("--completions"))
    && !Sources.hasFile(args, environment)
  const one = isOne ? await Commands.loadOne(name) : undefined
  return one !== undefined && Sources.unknownVariables(environment).length === 0 ? one : Commands.loadAll()
}

/** Runs the command line `args`, and returns its exit code. */
export const program = (args: ReadonlyArray<string>, environment = process.env): Effect.Effect<number, never> =>
  Program.program(args, environment, load)

/** Runs the command and ends the process. */
export const main = (args: ReadonlyArray<string>, onServing?: () => void): void => {
  // With V8's defaults, the buffers of an import cause a full garbage collection every few
  // megabytes.
  if (args[0] === "sql" && args.some((arg) => /^--import\b/.test(arg))) configureV8()
  Program.main(args, process.env, load, onServing)
}
