/** `titan dev -- COMMAND`: runs copies of the user's program, each of which is a server. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { execFileSync } from "node:child_process"
import { existsSync } from "node:fs"
import { connect } from "node:net"
import { delimiter, join } from "node:path"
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

const appHost = "127.0.0.1"

const appAddress = ({ appPort }: Copy): string => `app http://${appHost}:${appPort}`

/** Lists the copies. Only those in `listening` have an app, because a program may ignore `PORT`. */
const addresses = (
  { copies }: Options,
  children: ReadonlyArray<DevProcesses.Child>,
  listening: ReadonlyArray<Copy>
): ReadonlyArray<string> => [
  ...copies.map((copy, i) => {
    const app = listening.includes(copy) ? `  ${appAddress(copy)}` : ""
    return `  ${copy.id}${app}  Titan ${copy.url}  process ${children[i]?.pid ?? "-"}`
  }),
  `Dashboard: ${copies[0]?.url}/ui`
]

const untilListening = ({ appPort }: Copy, pauseMs: number): Effect.Effect<unknown> =>
  Effect.callback<boolean>((resume) => {
    const socket = connect(appPort, appHost, () => {
      socket.end()
      resume(Effect.succeed(true))
    })
    socket.unref().resume().on("error", () => resume(Effect.succeed(false)))
    return Effect.sync(() => socket.destroy())
  }).pipe(Effect.repeat({ until: (isOpen) => isOpen, schedule: Schedule.spaced(pauseMs) }))

/** The time that an app gets to listen once the cluster runs. A later one gets its own line. */
const appWaitMs = 2000

const listens = (copy: Copy): Effect.Effect<boolean> =>
  Effect.map(Effect.timeoutOption(untilListening(copy, 50), appWaitMs), ({ _tag }) => _tag === "Some")

/** Prints the addresses again, because the servers' startup output has scrolled them away. */
const announce = Effect.fnUntraced(function*(
  options: Options,
  children: ReadonlyArray<DevProcesses.Child>,
  hint: string
): Effect.fn.Return<void> {
  const { copies, leader } = options
  const id = yield* leader
  const listening = yield* Effect.filter(copies, listens, { concurrency: "unbounded" })
  const lines = [`The cluster runs; ${id} leads.`, ...addresses(options, children, listening), hint]
  yield* Console.log(["", ...lines, ""].join("\n"))
  yield* Effect.forEach(
    copies.filter((copy) => !listening.includes(copy)),
    (copy) => Effect.andThen(untilListening(copy, 1000), Console.log(`  ${copy.id}  ${appAddress(copy)}`)),
    { concurrency: "unbounded", discard: true }
  )
})

/** Makes a shell command work in any folder. npm may have changed the folder for its script. */
export const inThisFolder = (line: string): string => `(cd ${shellWord(process.cwd())} && ${line})`

/** Returns the path of a tool such as `tsx`, which is on the `PATH` only within a script of npm. */
const located = (executable: string): string =>
  (process.env["PATH"] ?? "").split(delimiter)
    .filter((folder) => folder.endsWith(join("node_modules", ".bin")))
    .map((folder) => join(folder, executable))
    .find((path) => existsSync(path)) ?? executable

/** Returns the command that starts a copy again. */
const restart = ({ command: [executable = "", ...args] }: Options, copy: Copy): string => {
  const variables = Object.entries(variablesOf(copy)).map(([name, value]) => `${name}=${shellWord(value)}`)
  return inThisFolder([...variables, ...[located(executable), ...args].map(shellWord)].join(" "))
}

/** Reports each copy that ends and keeps the others running. Fails when all have ended. */
const watch = (options: Options, children: ReadonlyArray<DevProcesses.Child>) =>
  Effect.forEach(options.copies, (copy, i) =>
    Effect.gen(function*() {
      yield* Console.error(`${copy.id} ${yield* children[i]?.gone ?? Effect.never}`)
      // Delay this advice. If a mistake in the program ends all copies at once, the advice is then
      // never printed, and doesn't bury the program's error.
      yield* Console.error(
        `The others keep running. To start ${copy.id} again on its own:\n  ${
          restart(options, copy)
        }\n(Ctrl-C here will not stop it.)`
      ).pipe(Effect.delay("2 seconds"), Effect.forkScoped)
    }), { concurrency: "unbounded", discard: true }).pipe(
      Effect.scoped,
      Effect.andThen(Effect.fail(new CommandFailed({ exitCode: failed, message: "all copies have stopped" })))
    )

/** Runs the copies until all have ended, and starts them from scratch whenever the user asks. */
export const run = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<never, CommandFailed> {
  const { command, copies, directory, isOwnData } = options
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
    const where = addresses(options, children, [])
    yield* Console.error([`Starting ${count} of ${command.map(shellWord).join(" ")}…`, ...where].join("\n"))
    yield* Effect.forkScoped(announce(options, children, hint))
    yield* Effect.raceFirst(watch(options, children), takesRequests ? freshTyped : Effect.never)
    yield* Console.error("Stopping all copies, to delete their data…")
  })
  for (;;) {
    yield* Effect.scoped(once)
    yield* DevData.clear(directory)
    yield* DevData.claim(directory, copies)
  }
})
