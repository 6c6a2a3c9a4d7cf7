/**
 * Fuzzes command lines, environment variables and settings files. Invalid ones must end with exit
 * code 2 and a message on stderr, before anything is opened or created. No input can do harm:
 * nothing listens at the only server address, and the only data directory cannot be created.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schema from "effect/Schema"
import * as TestConsole from "effect/testing/TestConsole"
import Fs from "node:fs"
import * as Path from "node:path"
import * as Titan from "../../src/cli/Titan.ts"
import * as Process from "../cli/titan.ts"
import { temporaryDirectory } from "../layers/storageDirectory.ts"
import { boundary, type Tally, wrong } from "./Fuzz.ts"
import { mutate, Mutations, whole } from "./Mutation.ts"

const nowhere = "http://127.0.0.1:1"

/** Valid commands from which inputs start. */
const commands: ReadonlyArray<ReadonlyArray<string>> = [
  ["serve", "--id", "n1", "--peer", "n1=http://127.0.0.1:1"],
  ["serve", "--id", "n4", "--listen", "127.0.0.1:1", "--join", "http://127.0.0.1:2"],
  // Never starts processes, because it is refused without any servers.
  ["dev", "--nodes", "0"],
  ["put", "k", "v"],
  ["get", "k"],
  ["delete", "k"],
  ["list"],
  ["status"],
  ["member", "list"],
  ["member", "add", "n4", nowhere],
  ["member", "remove", "n1"],
  ["member", "replace", "n1", `n4=${nowhere}`],
  ["transfer-leader", "n2"],
  ["snapshot", "take"],
  ["recover", "--as-single-node"],
  ["burn"]
]

const flags = [
  "--id",
  "--listen",
  "--peer",
  "--join",
  "--learner",
  "--cluster",
  "--election-timeout-ms",
  "--heartbeat-ms",
  "--snapshot-entries",
  "--snapshot-bytes",
  "--snapshot-growth-percent",
  "--log-tail-entries",
  "--snapshot-chunk-bytes",
  "--snapshot-bytes-per-second",
  "--lease-reads",
  "--clock-drift-percent",
  "--promotion-lag-entries",
  "--sessions",
  "--session-timeout-ms",
  "--value-bytes-max",
  "--log-segment-bytes",
  "--peer-protocol",
  "--log-format",
  "--print-config",
  "--if-revision",
  "--limit",
  "--after",
  "--consistency",
  "--min-index",
  "--json",
  "--dry-run",
  "--yes",
  "--bogus",
  "-x",
  "--",
  "--__proto__",
  "--log-level",
  "--help"
] as const

const values = [
  "",
  "0",
  "1",
  "-1",
  "1e9",
  "NaN",
  "1.5",
  "0x10",
  "9007199254740993",
  "999999999999999999999",
  "n1",
  "n 1",
  "../..",
  "\ufffd",
  "\ud800",
  "\u0000",
  "-",
  "--",
  "true",
  "150-300",
  "300-150",
  "n1=http://127.0.0.1:7101",
  "n2=https://[::1]:99999",
  "http://user:pw@h/?q#f",
  "127.0.0.1:65536",
  "[::]:1",
  "frames",
  "json",
  "stale",
  "k".repeat(5000)
] as const

const Word = Schema.Struct({
  flag: whole(0, flags.length - 1),
  value: whole(0, values.length - 1),
  style: Schema.Literals(["apart", "joined", "flag", "value"])
})

const names = [
  "ID",
  "PEERS",
  "LISTEN",
  "JOIN",
  "LEARNER",
  "HEARTBEAT_MS",
  "ELECTION_TIMEOUT_MS",
  "SESSIONS",
  "LEASE_READS",
  "LOG_FORMAT",
  "SNAPSHOT_BYTES"
] as const

const settings = {
  toml: Buffer.from(
    "id = \"n1\"\npeers = [\"n1=http://127.0.0.1:1\"]\nheartbeat-ms = 50\nlease-reads = true\nelection-timeout-ms = \"150-300\"\n"
  ),
  json: Buffer.from(
    "{\"id\":\"n1\",\"peers\":[\"n1=http://127.0.0.1:1\"],\"heartbeat-ms\":50,\"sessions\":10,\"log-format\":\"json\"}"
  ),
  yaml: Buffer.from(
    "id: n1\npeers:\n  - n1=http://127.0.0.1:1\nheartbeat-ms: 50\nlease-reads: true # quick\ncluster: \"a b\"\n"
  )
} as const

const Input = Schema.Struct({
  command: whole(0, commands.length - 1),
  /** Decides how many of the command's own words are kept. */
  kept: whole(0, 9),
  words: Schema.Array(Word).check(Schema.isMaxLength(5)),
  environment: Schema.Array(Schema.Struct({ name: Schema.Literals(names), value: whole(0, values.length - 1) })).check(
    Schema.isMaxLength(2)
  ),
  file: Schema.Literals(["none", "none", "none", "toml", "json", "yaml", "missing", "directory"]),
  mutations: Mutations
})
type Input = typeof Input.Type

const wordsOf = ({ flag, style, value }: typeof Word.Type): ReadonlyArray<string> => {
  const name = flags[flag] ?? "--"
  const text = values[value] ?? ""
  switch (style) {
    case "apart":
      return [name, text]
    case "joined":
      return [`${name}=${text}`]
    case "flag":
      return [name]
    case "value":
      return [text]
    default:
      return style satisfies never
  }
}

/**
 * Builds the arguments. `kept` removes only operands and flags, never the command itself, and
 * leaves `dev` whole, so that no input starts real servers.
 */
const argsOf = (input: Input, configPath: string): ReadonlyArray<string> => {
  const command = commands[input.command] ?? ["burn"]
  const first = command[0] === "dev"
    ? command
    : command.slice(0, Math.max(1, command.length - Math.max(0, input.kept - 5)))
  const config = input.file === "none" ? [] : ["--config", configPath]
  return [...first, ...input.words.flatMap(wordsOf), ...config]
}

interface Prepared {
  readonly args: ReadonlyArray<string>
  readonly environment: Record<string, string>
}

/**
 * Writes the settings file into an otherwise empty `directory`. The data directory is placed below
 * a plain file, so that it cannot be created.
 */
const prepare = (input: Input, directory: string): Prepared => {
  for (const name of Fs.readdirSync(directory)) Fs.rmSync(Path.join(directory, name), { recursive: true })
  const blocked = Path.join(directory, "file")
  Fs.writeFileSync(blocked, "")
  const path = Path.join(directory, `settings.${input.file === "json" || input.file === "yaml" ? input.file : "toml"}`)
  if (input.file === "directory") Fs.mkdirSync(path)
  if (input.file === "toml" || input.file === "json" || input.file === "yaml") {
    const other = settings[input.file === "toml" ? "json" : "toml"]
    Fs.writeFileSync(path, mutate(settings[input.file], input.mutations, other))
  }
  const given = input.environment.flatMap(({ name, value }) => {
    const text = values[value] ?? ""
    return text.includes("\u0000") ? [] : [[`TITAN_${name}`, text] as const]
  })
  return {
    args: argsOf(input, path),
    environment: {
      ...Object.fromEntries(given),
      TITAN_ENDPOINTS: nowhere,
      TITAN_TIMEOUT_MS: "30",
      TITAN_DATA_DIR: Path.join(blocked, "data")
    }
  }
}

const withEnvironment = <A>(environment: Record<string, string>, run: Effect.Effect<A>): Effect.Effect<A> =>
  Effect.acquireUseRelease(
    Effect.sync(() => {
      const before = { ...process.env }
      Object.assign(process.env, environment)
      return before
    }),
    () => run,
    (before) =>
      Effect.sync(() => {
        for (const name of Object.keys(environment)) {
          const value = before[name]
          if (value === undefined) delete process.env[name]
          else process.env[name] = value
        }
      })
  )

const judge = (
  code: number | null,
  stderr: string,
  stdout: string,
  directory: string,
  before: string,
  tally: Tally
): void => {
  if (code === null || code < 0 || code > 4) wrong(`exit code ${code}: ${stderr}`)
  if (/\n\s+at |a (?:mistake|bug) in Titan/.test(stderr + stdout)) wrong(`a stack trace: ${stderr}`)
  // A command group without a subcommand, such as `titan member`, prints its help.
  if (code !== 0 && stderr.trim() === "" && !/^USAGE/m.test(stdout)) wrong(`exit code ${code} without a message`)
  if (Fs.readdirSync(directory, { recursive: true }).join() !== before) wrong("files were created")
  if (code === 2) tally.refuse("usage")
  else tally.accept(`exit code ${code}`)
}

const signals = ["SIGINT", "SIGTERM"] as const

/**
 * Removes the signal handlers that a server adds for the lifetime of its process, because this
 * process continues.
 */
const forgetSignals = Effect.acquireRelease(
  Effect.sync(() => signals.map((signal) => new Set(process.listeners(signal)))),
  (before) =>
    Effect.sync(() => {
      for (const [i, signal] of signals.entries()) {
        for (const listener of process.listeners(signal)) {
          if (before[i]?.has(listener) !== true) process.off(signal, listener)
        }
      }
    })
)

const listeners = (): number => process.getActiveResourcesInfo().filter((name) => name === "TCPServerWrap").length

const here = (directory: string) =>
  Effect.fnUntraced(function*(input: Input, tally: Tally) {
    const { args, environment } = prepare(input, directory)
    const before = Fs.readdirSync(directory, { recursive: true }).join()
    const listening = listeners()
    yield* forgetSignals
    const run = Effect.gen(function*() {
      const exit = yield* Effect.exit(Titan.program(args))
      const stdout = yield* TestConsole.logLines
      const stderr = yield* TestConsole.errorLines
      return { exit, stdout: stdout.join("\n"), stderr: stderr.join("\n") }
    })
    const { exit, stderr, stdout } = yield* withEnvironment(environment, Effect.provide(run, TestConsole.layer)).pipe(
      Effect.timeoutOrElse({ duration: 20_000, orElse: () => Effect.sync(() => wrong("the command does not end")) })
    )
    if (Exit.isFailure(exit)) return wrong(`a defect: ${Cause.pretty(exit.cause)}`)
    if (listeners() !== listening) wrong("the command opened a port")
    judge(exit.value, stderr, stdout, directory, before, tally)
  }, Effect.scoped)

export const commandLines = boundary({
  name: "commands",
  claim:
    "a command line, a variable or a file of settings that is invalid ends with exit code 2 and a message, before anything is opened or created",
  casesInTest: 400,
  isLive: true,
  weight: 1,
  sees: ["usage", "exit code 0", "exit code 1", "exit code 4"],
  inputs: Arbitrary.schema(Input),
  open: Effect.map(temporaryDirectory, here)
})

const elsewhere = (directory: string) =>
  Effect.fnUntraced(function*(input: Input, tally: Tally) {
    const { args, environment } = prepare(input, directory)
    // Arguments of a process cannot contain a null character.
    if (args.some((arg) => arg.includes("\u0000"))) return
    const before = Fs.readdirSync(directory, { recursive: true }).join()
    const { code, stderr, stdout } = yield* Process.run(args, { env: environment, cwd: directory }).pipe(
      Effect.timeoutOrElse({ duration: 30_000, orElse: () => Effect.sync(() => wrong("the command does not end")) })
    )
    judge(code, stderr, stdout, directory, before, tally)
  })

export const processes = boundary({
  name: "processes",
  claim: "the same holds in a separate process, started as users do",
  casesInTest: 4,
  isLive: true,
  weight: 1,
  sees: ["usage"],
  inputs: Arbitrary.schema(Input),
  open: Effect.map(temporaryDirectory, elsewhere)
})
