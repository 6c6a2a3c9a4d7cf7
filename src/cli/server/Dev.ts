/** `titan dev`: runs a whole cluster on this machine, with one process per server. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { createServer } from "node:net"
import { basename, resolve } from "node:path"
import * as RaftClientHttp from "../../layers/client-protocol/RaftClientHttp.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import * as MistypedPaths from "../../layers/storage/MistypedPaths.ts"
import { awaitKilled, lock } from "../../layers/storage/wal/DirectoryLock.ts"
import { makeDirectory, permissionProblem } from "../../layers/storage/wal/File.ts"
import * as DatabaseSettings from "../../server/settings/DatabaseSettings.ts"
import type { Values } from "../../server/settings/ServerSettings.ts"
import * as Startup from "../../server/start/Startup.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { executableProblem } from "../Executable.ts"
import { CommandFailed, failed, invalidSettings, usageError } from "../ExitCodes.ts"
import * as Sources from "../settings/Sources.ts"
import { stopGracefully, stopOnHangUps } from "../Signals.ts"
import { SectionOf } from "../text/FlagSections.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as DevData from "./DevData.ts"
import * as DevProcesses from "./DevProcesses.ts"
import * as DevProgram from "./DevProgram.ts"
import * as ServerFlags from "./SettingFlags.ts"

interface Member {
  readonly id: string
  readonly port: number
  readonly url: string
  /** The port for clients of etcd. */
  readonly etcdPort: number | undefined
  /** The port for the user's program, if there is one. */
  readonly appPort: number | undefined
}

const host = "127.0.0.1"
const { nodesMax } = DevData

const checkPort = (flag: string, port: number, nodes: number): Effect.Effect<void, CommandFailed> =>
  port < 1 || port + nodes - 1 > 65_535
    ? usageError(`${flag} ${port}: expected 1 to ${65_536 - nodes}`)
    : Effect.void

/** A range of ports, one for each server: the flag that sets the range, and its first port. */
type Range = readonly [flag: string, first: number | undefined]

/** Fails if a range has invalid ports, or overlaps with an earlier one. */
const checkRanges = Effect.fnUntraced(function*(ranges: ReadonlyArray<Range>, nodes: number) {
  for (const [i, [flag, first]] of ranges.entries()) {
    if (first === undefined) continue
    yield* checkPort(flag, first, nodes)
    for (const [other, port] of ranges.slice(0, i)) {
      if (port === undefined || Math.abs(first - port) >= nodes) continue
      return yield* usageError(
        `${flag} ${first}: the servers need ${port} to ${port + nodes - 1} for ${other}; choose a port ` +
          `that is at least ${nodes} away from ${port}`
      )
    }
  }
})

const portProblem = (flag: string, port: number): Effect.Effect<void, CommandFailed> =>
  Effect.callback((resume) => {
    const server = createServer()
    server.once("error", (error) =>
      resume(Effect.fail(
        new CommandFailed({
          exitCode: failed,
          message:
            `port ${port} cannot be used (${error.message}); stop the program that uses it, or choose other ports with ${flag}`
        })
      )))
    server.listen(port, host, () => server.close(() => resume(Effect.void)))
  })

/**
 * Fails if a port cannot be used. The servers of an earlier `titan dev` may just have been killed,
 * so this function first waits until their directories are unlocked. It then retries each port
 * briefly, because the system frees a killed server's ports a moment later.
 */
const checkPorts = Effect.fnUntraced(function*(directory: string, members: ReadonlyArray<Member>) {
  yield* Effect.forEach(members, ({ id }) => awaitKilled(resolve(directory, id)), {
    concurrency: "unbounded",
    discard: true
  }).pipe(Effect.mapError(({ message }) => new CommandFailed({ exitCode: failed, message })))
  const ports = members.flatMap((
    { appPort, etcdPort, port }
  ): ReadonlyArray<Range> => [["--port", port], ["--etcd-port", etcdPort], ["--app-port", appPort]])
  for (const [flag, port] of ports) {
    if (port === undefined) continue
    yield* Effect.retry(portProblem(flag, port), { schedule: Schedule.spaced("50 millis"), times: 10 })
  }
})

/**
 * Locks the whole directory against another `titan dev` until the scope closes. The servers' own
 * locks cover only their subdirectories.
 */
const lockDirectory = (directory: string): Effect.Effect<void, CommandFailed, Scope.Scope> =>
  Effect.andThen(makeDirectory(directory), lock(directory)).pipe(
    Effect.mapError(({ message, reason }) =>
      new CommandFailed({
        exitCode: failed,
        message: reason === "Locked"
          ? `${directory} is in use by another titan dev; choose another directory with --data-dir, and other ports with --port`
          : message
      })
    )
  )

/**
 * A flag that makes a server stop when its parent process ends. The help hides it, because only a
 * parent such as `titan dev` needs it.
 */
const stopWithParent = "--stop-with-parent"

interface Shared {
  readonly members: ReadonlyArray<Member>
  readonly directory: string
  readonly semiSpace: boolean
  readonly values: Values
}

const serveCommand = (member: Member, { directory, members, semiSpace, values }: Shared) => [
  ...(semiSpace ? ["--max-semi-space-size=16"] : []),
  process.argv[1] ?? "",
  "serve",
  "--id",
  member.id,
  "--listen",
  `${host}:${member.port}`,
  ...(member.etcdPort === undefined ? [] : ["--etcd-listen", `${host}:${member.etcdPort}`]),
  ...members.flatMap(({ id, url }) => ["--peer", `${id}=${url}`]),
  "--data-dir",
  // An absolute path, so that the restart command works in any directory.
  resolve(directory, member.id),
  "--cluster",
  "dev",
  // People read this log: `pretty` suits a terminal, and `logfmt` suits a file.
  "--log-format",
  process.stderr.isTTY ? "pretty" : "logfmt",
  ...ServerFlags.toArguments({
    ...values,
    databases: values.databases?.map(DatabaseSettings.withAbsolutePath),
    databaseExtensions: values.databaseExtensions?.map((path) => resolve(path))
  }),
  stopWithParent
]

/** Describes the copy of the user's program that runs as this member. */
const copyOf = (
  { appPort = 0, etcdPort, id, port, url }: Member,
  { directory, members, values }: Shared
): DevProgram.Copy => ({
  id,
  url,
  appPort,
  values: {
    ...values,
    id,
    listen: `${host}:${port}`,
    etcdListen: etcdPort === undefined ? undefined : `${host}:${etcdPort}`,
    peers: members.map((member) => `${member.id}=${member.url}`),
    directory: resolve(directory, id),
    cluster: "dev"
  }
})

/** Once some servers agree on a leader, the others get this long to learn of it too. */
const stragglerWaitMs = 10_000

interface Led {
  readonly leaderId: string
  /** Servers that run but know no leader. */
  readonly leaderless: ReadonlyArray<string>
}

/**
 * Polls until every server knows the leader, so that any of them takes requests. A server that
 * doesn't answer may still be starting, so polling goes on. If some servers still know no leader
 * after `stragglerWaitMs`, the result lists them as `leaderless`.
 */
export const awaitLeader = (members: ReadonlyArray<Pick<Member, "id">>): Effect.Effect<Led, never, RaftClient> =>
  Effect.gen(function*() {
    const client = yield* RaftClient
    let sinceMs: number | undefined
    for (;;) {
      const leaders = (yield* client.status).map((one) => one._tag === "Up" ? one.status.leader?.id : undefined)
      const [leaderId, ...others] = new Set(leaders.flatMap((id) => id ?? []))
      const nowMs = yield* Clock.currentTimeMillis
      if (leaderId === undefined || others.length > 0) sinceMs = undefined
      else {
        const leaderless = members.flatMap(({ id }, i) => leaders[i] === undefined ? [id] : [])
        sinceMs ??= nowMs
        if (leaderless.length === 0 || nowMs - sinceMs > stragglerWaitMs) return { leaderId, leaderless }
      }
      yield* Effect.sleep("50 millis")
    }
  })

/**
 * Returns the words with which the user starts Titan: `titan`, `npx titan`, or `node dist/main.js`
 * in a clone of the repository. If `npm_command` is set, npm has started this process. `titan` may
 * then be missing from the terminal's `PATH`, so `npx` is put in front.
 */
const asTyped = (nodeArgs: ReadonlyArray<string>, environment: NodeJS.ProcessEnv): string => {
  const words = basename(nodeArgs.at(-1) ?? "") === "titan" ? ["titan"] : ["node", ...nodeArgs]
  return [...(environment["npm_command"] ? ["npx"] : []), ...words].map(shellWord).join(" ")
}

const welcome = (
  members: ReadonlyArray<Member>,
  children: ReadonlyArray<DevProcesses.Child>,
  { leaderless, leaderId }: Led,
  directory: string,
  database: string | undefined
): string => {
  const main = process.argv[1] ?? ""
  const example = `${members[0]?.url}/v1/kv/greeting`
  return [
    "",
    `${
      members.length === 1 ? "One server runs" : `${members.length} servers run`
    }; ${leaderId} leads. Ctrl-C stops all.`,
    ...members.map(({ id, url }, i) => `  ${id}  ${url}  process ${children[i]?.pid ?? "-"}`),
    `Dashboard: ${members[0]?.url}/ui`,
    ...(process.env["TITAN_LOG_LEVEL"] === undefined
      ? ["Only warnings and errors are logged; start with TITAN_LOG_LEVEL=info to see more."]
      : []),
    ...(leaderless.length === 0 ? [] : [
      `${
        leaderless.join(" and ")
      } found no leader, perhaps because it was removed from this cluster. To start over, delete ${resolve(directory)}.`
    ]),
    "Try:",
    `  curl -L -X PUT --data-binary hello ${example}`,
    `  curl -L ${example}`,
    `  curl -L -X DELETE ${example}`,
    ...(database === undefined
      ? []
      : [`  ${asTyped([main], process.env)} sql ${database} --endpoint ${members[0]?.url}`]),
    ...(members[0]?.etcdPort === undefined
      ? []
      : [`  etcdctl --endpoints ${members.map(({ etcdPort }) => `${host}:${etcdPort}`).join(",")} put greeting hello`]),
    ""
  ].join("\n")
}

/** Returns the command that starts a server again. */
export const restart = (args: ReadonlyArray<string>, environment: NodeJS.ProcessEnv): string => {
  const serveAt = args.indexOf("serve")
  const words = args.slice(serveAt).filter((word) => word !== stopWithParent).map(shellWord)
  const line = [asTyped(args.slice(0, serveAt), environment), ...words].join(" ")
  // `npx` finds Titan only in the package's folder, which npm may have changed to.
  return (environment["INIT_CWD"] ?? process.cwd()) === process.cwd() ? line : DevProgram.inThisFolder(line)
}

/** Reports each server that ends and keeps the others running. Fails when all have ended. */
const watch = (children: ReadonlyArray<DevProcesses.Child>) =>
  Effect.forEach(
    children,
    ({ args, gone, id }) =>
      Effect.flatMap(
        gone,
        (how) =>
          Console.error(
            `${id} ${how}; the others keep running. To start it again on its own:\n  ${
              restart(args, process.env)
            }\n(Ctrl-C here will not stop it.)`
          )
      ),
    { concurrency: "unbounded", discard: true }
  ).pipe(
    Effect.andThen(
      Effect.fail(new CommandFailed({ exitCode: failed, message: "all servers have stopped" }))
    )
  )

/**
 * Fails if `words`, the command after `--`, names no program that can be run. `words` may be empty,
 * because `titan dev` then runs `titan serve`.
 */
const checkProgram = Effect.fnUntraced(function*(words: ReadonlyArray<string>, appPort: Option.Option<number>) {
  const { command = [] } = yield* Sources.Sources
  const [executable] = words
  if (words.length > command.length) {
    return yield* usageError(
      `unexpected argument ${JSON.stringify(executable)}; to run your own program, write titan dev -- COMMAND`
    )
  }
  if (executable === undefined && Option.isSome(appPort)) {
    return yield* usageError("--app-port needs your own program, as in titan dev -- node main.ts")
  }
  const problem = executable === undefined ? undefined : executableProblem(executable)
  if (problem !== undefined) return yield* problem
})

export const command = Command.make("dev", {
  nodes: WholeNumber.flag("nodes").pipe(
    Flag.withDefault(3),
    Flag.withDescription(`Number of servers, 1 to ${nodesMax}; default 3`)
  ),
  port: WholeNumber.flag("port").pipe(
    Flag.withDefault(7101),
    Flag.withDescription("Port of the first server; the others use the next ports; default 7101")
  ),
  etcdPort: WholeNumber.flag("etcd-port").pipe(
    Flag.optional,
    Flag.withDescription(
      "Port of the first server for clients of etcd, such as 2379; the others use the next ports; default none"
    )
  ),
  appPort: WholeNumber.flag("app-port").pipe(
    Flag.optional,
    Flag.withDescription(
      "With a COMMAND: PORT of the first copy; the others get the next ports; default the port after the servers' own, 7104"
    )
  ),
  fresh: PlainFlag.boolean("fresh", "Delete the servers' data first, and start from scratch"),
  directory: Flag.String("data-dir").pipe(
    Flag.withDefault(".titan"),
    Flag.withDescription("Directory for the servers' data, with a subdirectory for each; default .titan")
  ),
  semiSpace: Flag.Boolean("semi-space").pipe(
    Flag.withDefault(true),
    Flag.withDescription(
      "Run servers with --max-semi-space-size=16 for shorter pauses under load; --no-semi-space keeps Node's default"
    )
  ),
  values: ServerFlags.shared,
  program: Argument.String("COMMAND").pipe(
    Argument.variadic(),
    Argument.withDescription(
      "Your own program and its arguments, after --. Each copy gets the variables of Server.layerConfig, and a PORT"
    )
  )
}, ({ appPort, directory, etcdPort, fresh, nodes, port, program, semiSpace, values }) =>
  Effect.gen(function*() {
    if (nodes < 1 || nodes > nodesMax) return yield* usageError(`--nodes ${nodes}: expected 1 to ${nodesMax}`)
    yield* checkProgram(program, appPort)
    const firstEtcdPort = Option.getOrUndefined(etcdPort)
    const firstAppPort = program.length === 0 ? undefined : Option.getOrElse(appPort, () => port + nodes)
    yield* checkRanges([["--port", port], ["--etcd-port", firstEtcdPort], ["--app-port", firstAppPort]], nodes)
    yield* Effect.mapError(Startup.checkNumbers({ values }), invalidSettings)
    const [database] = yield* Effect.mapError(DatabaseSettings.check(values), invalidSettings)
    const problem = permissionProblem() ?? MistypedPaths.problemOf("--data-dir", directory)
      ?? DisposableFolders.problem(directory, "--data-dir")
    if (problem !== undefined) return yield* usageError(problem)
    // Drop the warnings about unknown `TITAN_` variables. The servers inherit those variables and
    // log the warnings themselves.
    const { unread } = yield* Sources.Sources
    unread.length = 0
    yield* stopGracefully
    yield* stopOnHangUps
    const members = Array.from({ length: nodes }, (_, i): Member => ({
      id: `n${i + 1}`,
      port: port + i,
      url: `http://${host}:${port + i}`,
      etcdPort: firstEtcdPort === undefined ? undefined : firstEtcdPort + i,
      appPort: firstAppPort === undefined ? undefined : firstAppPort + i
    }))
    yield* lockDirectory(resolve(directory))
    yield* checkPorts(directory, members)
    if (fresh) yield* DevData.clear(resolve(directory))
    yield* DevData.checkServers(resolve(directory), members.map(({ id }) => id))
    const isOwnData = yield* DevData.claim(resolve(directory), members)
    const shared = { directory, members, semiSpace, values }
    const client = Layer.orDie(RaftClientHttp.layer({ endpoints: members.map(({ url }) => url) }))
    const led = Effect.provide(awaitLeader(members), client)
    if (program.length > 0) {
      return yield* DevProgram.run({
        command: program,
        copies: members.map((member) => copyOf(member, shared)),
        directory: resolve(directory),
        isOwnData,
        leader: Effect.map(led, ({ leaderId }) => leaderId)
      })
    }
    yield* Console.error(`Starting ${nodes === 1 ? "a server" : `${nodes} servers`}…`)
    const servers = members.map((member) => ({
      id: member.id,
      pidFile: resolve(directory, `${member.id}.pid`),
      args: serveCommand(member, shared)
    }))
    const children = yield* DevProcesses.start(servers)
    const announce = Effect.flatMap(
      led,
      (found) => Console.log(welcome(members, children, found, directory, database?.name))
    )
    return yield* Effect.raceFirst(watch(children), Effect.andThen(announce, Effect.never))
  }).pipe(Effect.scoped)).pipe(
    Command.annotate(SectionOf, ServerFlags.sectionOf),
    Command.withDescription("Run a whole cluster on this machine, with one process per server, until Ctrl-C"),
    Command.withExamples([
      {
        command: "titan dev -- node --watch main.ts",
        description: "Run three copies of your own program, and restart them after each edit"
      },
      { command: "titan dev --fresh -- node main.ts", description: "Delete their data first" }
    ])
  )
