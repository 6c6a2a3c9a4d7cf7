/** `titan dev -- COMMAND`: runs copies of the user's program, each of which is a server. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { execFileSync } from "node:child_process"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { developmentVariable } from "../../server/ports/SharedPort.ts"
import type { Values } from "../../server/settings/ServerSettings.ts"
import * as DevelopmentAdvice from "../../server/start/DevelopmentAdvice.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as DevData from "./DevData.ts"
import * as DevProcesses from "./DevProcesses.ts"
import * as ServerFlags from "./SettingFlags.ts"

export interface Copy {
  readonly id: string
  /** The URL of the Titan server that runs inside this copy. */
  readonly url: string
  /** The port that the program gets as `PORT`, for its own use. Its Titan server has another. */
  readonly appPort: number
  readonly values: Values
}

export interface Options {
  readonly command: ReadonlyArray<string>
  readonly copies: ReadonlyArray<Copy>
  /** The absolute path of the directory that holds the data and pid files of all copies. */
  readonly directory: string
  /** True if `titan dev` created all data directories. Only then does it offer to delete them. */
  readonly isOwnData: boolean
  /** Succeeds with the id of the leader once the servers know it. */
  readonly leader: Effect.Effect<string>
}

const freshWord = "fresh"

/**
 * Returns true if standard input is a terminal and this process is in its foreground. A background
 * job must not read from the terminal, because the system would suspend it.
 */
const hasKeyboard = (): boolean => {
  if (process.stdin.isTTY !== true) return false
  try {
    const text = execFileSync("ps", ["-o", "pgid=", "-o", "tpgid=", "-p", String(process.pid)], { encoding: "utf8" })
    const [group, foreground] = text.trim().split(/\s+/)
    return group === foreground
  } catch {
    return false
  }
}

const freshTyped: Effect.Effect<void> = Effect.acquireUseRelease(
  Effect.sync(() => createInterface({ input: process.stdin, terminal: false })),
  (lines) =>
    Effect.callback<void>((resume) => {
      // Ignore read errors. They occur when the terminal closes, and SIGHUP then ends this process.
      lines.on("error", () => {}).on("line", (line) => line.trim() === freshWord && resume(Effect.void))
    }),
  (lines) => Effect.sync(() => lines.close())
)

const variablesOf = ({ appPort, values }: Copy): Readonly<Record<string, string>> => ({
  ...ServerFlags.toVariables(values),
  [developmentVariable]: "true",
  PORT: String(appPort)
})

const addresses = ({ copies }: Options, children: ReadonlyArray<DevProcesses.Child>): ReadonlyArray<string> => [
  ...copies.map(({ appPort, id, url }, i) =>
    `  ${id}  app http://127.0.0.1:${appPort}  Titan ${url}  process ${children[i]?.pid ?? "-"}`
  ),
  `Dashboard: ${copies[0]?.url}/ui`
]

/** Reports each copy that ends and keeps the others running. Fails when all have ended. */
const watch = ({ command, copies }: Options, children: ReadonlyArray<DevProcesses.Child>) =>
  Effect.forEach(copies, (copy, i) =>
    Effect.gen(function*() {
      yield* Console.error(`${copy.id} ${yield* children[i]?.gone ?? Effect.never}`)
      const variables = Object.entries(variablesOf(copy)).map(([name, value]) => `${name}=${shellWord(value)}`)
      // Delay this advice. If a mistake in the program ends all copies at once, the advice is then
      // never printed, and doesn't bury the program's error.
      yield* Console.error(
        `The others keep running. To start ${copy.id} again on its own:\n  ${
          [...variables, ...command.map(shellWord)].join(" ")
        }\n(Ctrl-C here will not stop it.)`
      ).pipe(Effect.delay("2 seconds"), Effect.forkScoped)
    }), { concurrency: "unbounded", discard: true }).pipe(
      Effect.scoped,
      Effect.andThen(Effect.fail(new CommandFailed({ exitCode: failed, message: "all copies have stopped" })))
    )

/** Runs the copies until all have ended, and starts them from scratch whenever the user asks. */
export const run = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<never, CommandFailed> {
  const { command, copies, directory, isOwnData, leader } = options
  const takesRequests = isOwnData && hasKeyboard()
  const fresh = takesRequests
    ? `type ${freshWord} here and press Enter`
    : "stop titan dev and start it again with --fresh"
  const programs = copies.map((copy) => ({
    id: copy.id,
    args: command,
    pidFile: join(directory, `${copy.id}.pid`),
    variables: { ...variablesOf(copy), [DevelopmentAdvice.variable]: isOwnData ? fresh : "" }
  }))
  const once = Effect.gen(function*() {
    const count = copies.length === 1 ? "one copy" : `${copies.length} copies`
    const children = yield* DevProcesses.startPrograms(programs)
    const hint = `Ctrl-C stops all.${isOwnData ? ` To delete the data and start from scratch, ${fresh}.` : ""}`
    const where = addresses(options, children)
    yield* Console.error([`Starting ${count} of ${command.map(shellWord).join(" ")}…`, ...where].join("\n"))
    // Print the addresses again, because the servers' startup output has scrolled them away.
    yield* Effect.forkScoped(
      Effect.flatMap(leader, (id) => Console.log(["", `The cluster runs; ${id} leads.`, ...where, hint, ""].join("\n")))
    )
    yield* Effect.raceFirst(watch(options, children), takesRequests ? freshTyped : Effect.never)
    yield* Console.error("Stopping all copies, to delete their data…")
  })
  for (;;) {
    yield* Effect.scoped(once)
    yield* DevData.clear(directory)
    yield* DevData.claim(directory, copies)
  }
})
