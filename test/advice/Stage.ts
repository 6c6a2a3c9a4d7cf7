/**
 * Runs suggested commands with the real program, against one server and in a directory that has the
 * files which they name. Each command gets only addresses and paths of this test.
 */
import * as NodeServices from "@effect/platform-node/NodeServices"
import * as Command from "effect/cli/Command"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { once } from "node:events"
import { cpSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { createServer } from "node:net"
import { join } from "node:path"
import * as Sources from "../../src/cli/settings/Sources.ts"
import * as Titan from "../cli/titan.ts"
import * as SqlServer from "../server/api/routes/sqlServer.ts"
import { type Mention, root } from "./Suggestions.ts"

/**
 * The extent to which the test runs a command.
 *
 * - "executed": to its end.
 * - "started": past all its checks. A server ends with `--print-config`, and a command that would
 *   go on until Ctrl-C is stopped when it connects.
 * - "parsed": through the parser, because it would start servers, measure the machine, or need the
 *   backup and the program of a state machine.
 */
export type Depth = "executed" | "started" | "parsed"

const isEndless = ({ name, words }: Mention): boolean =>
  /^(?:watch|queue watch|queue work|lease keep-alive)$/.test(name) || (name === "cron" && words.includes("--"))
  || (name === "queue add" && words.includes("--wait")) || words.includes("--watch")

export const depthOf = (mention: Mention): Depth =>
  /^(?:dev|doctor)$/.test(mention.name) || (mention.name === "machine export" && mention.words.includes("--from"))
    ? "parsed"
    : mention.name === "serve" || isEndless(mention)
    ? "started"
    : "executed"

/** Returns the input of a command that needs a process, because it reads or prints bytes. */
const inputOf = ({ name, words }: Mention): string | undefined => {
  const [first = "--"] = words
  if (name === "txn") return `{"then":[{"get":{"key":"a"}}]}`
  if (name === "import" && first.startsWith("--")) return `{"key":"a","text":"1"}`
  if (name === "sql" && words.every((word, i) => i === 0 || /^--endpoint$|^URL$/.test(word))) return "select 1;"
  return /^(?:get|export)$/.test(name) || words.includes("-") || words.includes("--lines") ? "1" : undefined
}

/** A port that tells when a command has connected, and closes the connection. */
const listener = Effect.gen(function*() {
  const port = yield* Titan.freePorts(1)
  const called = Deferred.makeUnsafe<void>()
  const server = createServer((socket) => {
    Deferred.doneUnsafe(called, Effect.void)
    socket.destroy()
  })
  yield* Effect.acquireRelease(
    Effect.promise(() => once(server.listen(port, "127.0.0.1"), "listening")),
    () => Effect.sync(() => server.close())
  )
  return { url: `http://127.0.0.1:${port}`, called: Deferred.await(called) }
})

/** Relative paths, and the watchdog that `titan lock` starts, depend on the process. */
const asProgramIn = (directory: string) =>
  Effect.acquireRelease(
    Effect.sync(() => {
      const before = { cwd: process.cwd(), argv: process.argv }
      process.chdir(directory)
      process.argv = [process.execPath, Titan.mainPath]
      return before
    }),
    ({ argv, cwd }) =>
      Effect.sync(() => {
        process.chdir(cwd)
        process.argv = argv
      })
  )

const succeed = (args: ReadonlyArray<string>, url: string) =>
  Effect.flatMap(
    Titan.runHere(args, { TITAN_ENDPOINTS: url }),
    ({ code, stderr }) => code === 0 ? Effect.void : Effect.die(new Error(`${args.join(" ")}: ${stderr}`))
  )

/** Creates the files that commands read. `stopped` is a server that has lost its majority. */
const makeFiles = Effect.fnUntraced(function*(directory: string, url: string) {
  yield* asProgramIn(directory)
  const peers = ["n1", "n2", "n3"].flatMap((id, i) => ["--peer", `${id}=http://127.0.0.1:710${i + 1}`])
  const restored = ["--restored-at", new Date().toISOString(), "--id", "n1", "--data-dir", "stopped", ...peers]
  yield* succeed(["sql", "shop", "--export", "empty.db"], url)
  yield* succeed(["sql", "shop", "create table orders (item text)"], url)
  yield* succeed(["snapshot", "save", "titan.snapshot"], url)
  yield* succeed(["snapshot", "restore", "titan.snapshot", ...restored], url)
  yield* succeed(["certs", "dev", "--dir", "ca", "--nodes", "1"], url)
  writeFileSync("operator.token", "titan_token", { mode: 0o600 })
  writeFileSync("config.jsonl", `{"key":"config/a","text":"1"}\n`)
  writeFileSync("changes.sql", "insert into orders values ('tea');")
  writeFileSync("titan.toml", `id = "n1"\npeers = ["n1=http://127.0.0.1:7101"]\n`)
}, Effect.scoped)

/** Values for placeholders, and for that which a shell would replace. */
const samples: Readonly<Record<string, string>> = {
  ID: "n2",
  OLD: "n2",
  "{old}": "n2",
  NEW: "n4",
  ROLE: "read",
  SCHEDULE: "0 3 * * *",
  "HOST:PORT": "127.0.0.1:7104",
  "$(titan lease grant 30s)": "7"
}

/** Returns the value of a word, given the flag or subcommand before it. */
const fill = (word: string, before: string, { name }: Mention, files: string): string => {
  if (word === "$time" || before === "--restored-at") return new Date().toISOString()
  // No command may reach S3, so a directory stands for it, with one of its times.
  if (word.startsWith("s3://") || before === "--archive") return join(import.meta.dirname, "../fixtures/archive-1")
  if (before === "--at") return "2026-12-31T01:44:22Z"
  if (before === "--ca") return join(files, "ca/ca.crt")
  if (before === "--token-file") return join(files, "operator.token")
  if (before === "--config") return join(files, "titan.toml")
  if (before === "--import") return join(files, "empty.db")
  if (before === "--data-dir" && name === "recover") return "stopped"
  if (before === "sql") return "shop"
  if (/^snapshot (?:restore|status)$/.test(name) && name.endsWith(before)) return join(files, "titan.snapshot")
  if (/^(?:config\.jsonl|changes\.sql)$/.test(word)) return join(files, word)
  return word.replace(/^\//, "").split("=").map((part) => samples[part] ?? part).join("=")
}

/** `other` stands for a server that is not the one which the command asks. */
const argumentsOf = (mention: Mention, files: string, url: string, other: string): ReadonlyArray<string> => {
  const { name, words } = mention
  const path = name === "" ? [] : name.split(" ")
  const end = words.includes("--") ? words.indexOf("--") : words.length
  // These commands connect to nothing, so they can keep their addresses.
  const isOffline = /^(?:serve|snapshot restore)$/.test(name)
  const own = words.slice(0, end).map((word, i) => {
    const before = words[i - 1] ?? path.at(-1) ?? ""
    const address = before === "--endpoint" ? url : before === "--join" ? "http://127.0.0.1:7101" : other
    return fill(word, before, mention, files).replace(isOffline ? /URL$/ : /URL$|https?:\/\/.*/, address)
  })
  const added = name === "serve" && !own.includes("--print-config")
    ? ["--print-config"]
    : /^member (?!list)/.test(name)
    ? ["--dry-run"]
    : []
  return [...path, ...own, ...added, ...end < words.length ? ["--", "true"] : []]
}

/** Runs the parser, which checks required flags and arguments, and stops before the command. */
const parse = (args: ReadonlyArray<string>) =>
  Effect.gen(function*() {
    const stopping = Command.provideEffectDiscard(root, Effect.fail("parsed" as const))
    const sources = yield* Sources.open(args, {})
    yield* Effect.provideService(Command.runWith(stopping, { version: "" })(args), Sources.Sources, sources)
  }).pipe(
    Effect.match({ onFailure: (error) => error === "parsed" ? "" : String(error), onSuccess: () => "" }),
    Effect.map((stderr) => ({ code: stderr === "" ? 0 : 2, stderr })),
    Effect.provide(NodeServices.layer)
  )

/** Starts the server. Returns a function that runs a command, one at a time. */
export const open = Effect.gen(function*() {
  const { directory, titan, url } = yield* SqlServer.start({ archive: yield* Titan.directory })
  yield* Effect.promise(() => titan.leases.grant({ ttl: "1 hour", id: 7 }))
  const files = join(directory, "files")
  mkdirSync(files)
  yield* makeFiles(files, url)
  return Effect.fnUntraced(function*(mention: Mention) {
    const cwd = mkdtempSync(join(directory, "cwd-"))
    yield* Effect.addFinalizer(() => Effect.sync(() => rmSync(cwd, { recursive: true, force: true })))
    for (const folder of ["data", "var/lib"]) mkdirSync(join(cwd, folder), { recursive: true })
    if (mention.name === "recover") cpSync(join(files, "stopped"), join(cwd, "stopped"), { recursive: true })
    yield* asProgramIn(cwd)
    const other = yield* listener
    const target = isEndless(mention) ? other.url : url
    const args = argumentsOf(mention, files, target, other.url)
    const env = { TITAN_ENDPOINTS: target, TITAN_TIMEOUT_MS: "30000" }
    const stdin = inputOf(mention)
    if (depthOf(mention) === "parsed") return yield* parse(args)
    if (stdin !== undefined) return yield* Titan.run(args, { cwd, env, stdin })
    const running = Titan.runHere(args, env)
    return yield* isEndless(mention)
      ? Effect.raceFirst(running, Effect.as(other.called, { code: 0, stderr: "" }))
      : running
  }, Effect.scoped)
})
