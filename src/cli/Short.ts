/**
 * The entry point of `dist/cli/short.cjs`. It works like `Titan.ts`, but has only the commands that
 * `ShortCommands.ts` lists, such as `titan get`. `bundle.ts` puts it into one file without anything
 * that these commands don't use.
 */
import type * as Commands from "./Commands.ts"
import { command as lock } from "./coordination/Lock.ts"
import * as Program from "./Program.ts"
import { variables } from "./settings/OtherVariables.ts"
import * as Setting from "./settings/Setting.ts"
import * as Sources from "./settings/Sources.ts"
import * as ShortCommands from "./ShortCommands.ts"
import { command as remove } from "./store/Delete.ts"
import { command as get } from "./store/Get.ts"
import { command as list } from "./store/List.ts"
import { command as put } from "./store/Put.ts"

const commands: Readonly<Record<ShortCommands.Name, Commands.Subcommand>> = { put, get, delete: remove, list, lock }

/**
 * Returns the environment without the `TITAN_` variables that only other subcommands read. For
 * example, a server's variables are set when `titan get` runs in that server's container.
 */
const withoutOthers = (environment: NodeJS.ProcessEnv): NodeJS.ProcessEnv => {
  const own = new Set(Setting.all().map(({ variable }) => variable))
  const others = new Set(variables.filter((variable) => !own.has(variable)))
  return Object.fromEntries(Object.entries(environment).filter(([name]) => !others.has(name)))
}

/**
 * Runs a short command and ends the process. Returns false, and does nothing, if the environment
 * has an unknown `TITAN_` variable. The whole program must then run, because the warning about that
 * variable needs the settings of all subcommands.
 */
export const run = (args: ReadonlyArray<string>): boolean => {
  const [name = ""] = args
  const environment = withoutOthers(process.env)
  if (!ShortCommands.isName(name) || Sources.unknownVariables(environment).length > 0) return false
  Program.main(args, environment, async () => [commands[name]])
  return true
}
