/** The command line with all its subcommands. */
import type * as Effect from "effect/Effect"
import * as Commands from "./Commands.ts"
import * as Program from "./Program.ts"
import { configureV8 } from "./server/V8Options.ts"
import * as Sources from "./settings/Sources.ts"

export { titan } from "./Program.ts"

/**
 * Loads only the subcommand that `args` name, if that is enough. Help, completions and suggestions
 * need all subcommands. So does a settings file or an unknown `TITAN_` variable, because it may
 * hold a valid setting of another subcommand.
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
  // Tune V8 for `titan sql --import`. With V8's defaults, the buffers that hold the imported data
  // cause a full garbage collection every few megabytes.
  if (args[0] === "sql" && args.some((arg) => /^--import\b/.test(arg))) configureV8()
  Program.main(args, process.env, load, onServing)
}
