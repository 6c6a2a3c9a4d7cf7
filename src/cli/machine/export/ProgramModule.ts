/**
 * Loads the module of `--program`, and runs its machine's handlers.
 *
 * `titan` is a bundle with its own copies of Titan and Effect. A machine that was built with the
 * program's copies relies on their classes and module state, so the program's Titan must run it.
 * A plain machine depends on neither, and its program may lack Effect, so the bundle runs that one.
 */
import * as Effect from "effect/Effect"
import { Console } from "node:console"
import { createRequire } from "node:module"
import { dirname, join, resolve } from "node:path"
import * as PastState from "../../../server/history/PastState.ts"
import { type Chain, definitionsOf } from "../../../services/machine/typed/Definition.ts"
import * as PlainMachine from "../../../services/named-machines/PlainMachine.ts"
import { version } from "../../../services/status/ServerStatus.ts"
import { messageOf, propertiesOf } from "../../../support/Properties.ts"
import * as StartGuard from "../../../support/StartGuard.ts"
import { type CommandFailed, usage, usageError } from "../../ExitCodes.ts"

export type Replay = (source: PastState.PlainSource) => Promise<PastState.Stored>

const newest = (chain: Chain): number => chain.at(-1)?.version ?? 0

/**
 * Returns the export with the machine's name. Failing that, a module may export several versions of
 * the machine, so this returns the newest one, with the most earlier versions. A wrong choice
 * gives no wrong export, because `PastState.ts` refuses handlers that the servers' data doesn't
 * confirm.
 */
const find = (exported: Readonly<Record<string, unknown>>, name: string): unknown => {
  const named = propertiesOf(exported["machines"])[name] ?? exported[name]
  if (definitionsOf(named) !== undefined || "initial" in propertiesOf(named)) return named
  const [best, second] = [...new Set(Object.values(exported))].flatMap((machine) => {
    const chain = definitionsOf(machine)
    return chain !== undefined && propertiesOf(propertiesOf(machine).definition).name === name ? { machine, chain } : []
  }).toSorted((a, b) => newest(b.chain) - newest(a.chain) || b.chain.length - a.chain.length)
  if (best === undefined) throw new Error(`it exports no machine ${name} with handlers. Export it as ${name}`)
  if (
    second !== undefined && newest(second.chain) === newest(best.chain) && second.chain.length === best.chain.length
  ) {
    throw new Error(`it exports several machines ${name}. Export the one that the servers ran as ${name}`)
  }
  return best.machine
}

/** Ends the process at once, so that the module's other work, such as its routes, stops too. */
const refuseServer = (path: string): never => {
  process.stderr.write(`--program ${path}: it starts a server. Give a module that only defines the machine\n`)
  process.exit(usage)
}

const replayWith = (path: string, name: string): Replay => {
  // Standard output carries the export, so the program must not log there.
  globalThis.console = new Console(process.stderr)
  StartGuard.install(() => refuseServer(path))
  const require = createRequire(path)
  const machine = find(require(path), name)
  const chain = definitionsOf(machine)
  if (chain === undefined) {
    const problem = PlainMachine.problem(propertiesOf(machine))
    if (problem !== undefined) throw new Error(`the machine ${name}: ${problem}`)
    return (source) => PastState.stored(PastState.ofPlain(name, machine as PlainMachine.PlainMachine), source)
  }
  const installed = propertiesOf(require("titan-raft/package.json")).version
  if (installed !== version) {
    throw new Error(`it uses Titan ${installed}, and this command is ${version}. Use the one in its node_modules/.bin`)
  }
  const history = dirname(require.resolve("titan-raft/MachineHistory"))
  const own: typeof PastState = require(join(history, "history/PastState.js"))
  return (source) => own.stored({ name, chain, isAlone: source.isAlone }, source)
}

export const load = (file: string, name: string): Effect.Effect<Replay, CommandFailed> =>
  Effect.try({
    try: () => replayWith(resolve(file), name),
    catch: (error) =>
      usageError(
        propertiesOf(error).code === "ERR_REQUIRE_ASYNC_MODULE"
          ? `--program ${file}: it has await at its top level. Give a module that only defines the machine`
          : `--program ${file}: ${messageOf(error).split("\nRequire stack")[0]}`
      )
  })
