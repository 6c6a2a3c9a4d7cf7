/**
 * Runs a recipe as processes. Only its addresses and paths change: every host becomes a pair of
 * ports on 127.0.0.1, and every server's root becomes a temporary directory.
 */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { type ChildProcess, execFile, spawn } from "node:child_process"
import { chmodSync, cpSync, globSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { get } from "node:https"
import { basename, dirname, join } from "node:path"
import { promisify } from "node:util"
import { mainPath } from "../cli/titan.ts"
import { root } from "../docs/Pages.ts"
import { projectWith } from "../examples/walletServers.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"
import { type Environment, image, type Recipe, type Server } from "./Recipes.ts"

export const polling = Schedule.spaced("100 millis")

const bash = (script: string, cwd: string, env: Environment) =>
  Effect.promise(async () => (await promisify(execFile)("bash", ["-ec", script], { cwd, env })).stdout)

/** Returns the folder `/app` of the image. Links to this project's packages replace `npm ci`. */
export const buildImage = Effect.gen(function*() {
  const app = yield* projectWith(root)
  const example = join(root, "examples/auction")
  for (const operands of image.instructions("COPY").filter((one) => !one.startsWith("--from"))) {
    const words = operands.split(" ")
    const to = words.pop() ?? ""
    for (const path of globSync(words, { cwd: example })) {
      cpSync(join(example, path), join(app, to, to.endsWith("/") ? basename(path) : ""), { recursive: true })
    }
  }
  const [build = ""] = image.instructions("RUN").find((one) => one.includes("npm run"))?.split(" && ") ?? []
  yield* bash(build, app, { ...process.env, PATH: `${root}/node_modules/.bin:${process.env["PATH"]}` })
  const bin = join(app, "node_modules/.bin")
  mkdirSync(bin)
  symlinkSync(process.execPath, join(bin, "node"))
  writeFileSync(join(bin, "titan"), `#!/bin/sh\nexec node "${mainPath}" "$@"\n`, { mode: 0o755 })
  return app
})

export const make = Effect.fnUntraced(function*(recipe: Recipe, app: string) {
  const { servers } = recipe
  const port = yield* LocalCluster.freePorts(2 * servers.length)
  const folder = yield* temporaryDirectory
  const base = { PATH: `${app}/node_modules/.bin:${process.env["PATH"]}`, HOME: folder, TITAN_TIMEOUT_MS: "30000" }
  yield* bash(recipe.prepare, folder, base)

  const portOf = (server: Server) => port + 2 * servers.indexOf(server)
  const local = (text: string) =>
    servers.reduce((all, one) => all.replaceAll(`//${one.host}:7100`, `//127.0.0.1:${portOf(one)}`), text)
  const pathIn = ({ id }: Server, path: string) => join(folder, "roots", id, path)
  const environmentOf = (server: Server): Environment => ({
    ...Object.fromEntries(
      Object.entries(server.environment).map((
        [name, value = ""]
      ) => [name, value.startsWith("/") ? pathIn(server, value) : local(value)])
    ),
    ...base,
    ...server.environment["TITAN_LISTEN"] && { TITAN_LISTEN: `127.0.0.1:${portOf(server)}` },
    HOST: "127.0.0.1",
    PORT: String(portOf(server) + 1),
    TITAN_ELECTION_TIMEOUT_MS: LocalCluster.patientTimeoutMs
  })
  const emptyVolume = (server: Server) => {
    rmSync(pathIn(server, server.volume), { recursive: true, force: true })
    mkdirSync(pathIn(server, server.volume), { recursive: true, mode: 0o700 })
  }
  for (const server of servers) {
    emptyVolume(server)
    for (const [path, source] of server.files) {
      mkdirSync(dirname(pathIn(server, path)), { recursive: true })
      cpSync(join(folder, source), pathIn(server, path))
      // A Secret's files get this mode from `fsGroup`.
      chmodSync(pathIn(server, path), 0o440)
    }
  }

  const running = new Map<Server, { readonly child: ChildProcess; log: string }>()
  const start = (server: Server, cwd: string, changed: Environment = {}) => {
    const [program = "", ...args] = recipe.command
    const child = spawn(program, args, { cwd, env: { ...environmentOf(server), ...changed } })
    const started = { child, log: "" }
    for (const output of [child.stdout, child.stderr]) output.on("data", (chunk) => started.log += chunk)
    running.set(server, started)
  }
  /** Waits for the exit code, after sending a signal if one is given. */
  const ended = (server: Server, signal?: NodeJS.Signals) => LocalCluster.stopped(running.get(server)?.child, signal)
  const logOf = (server: Server) => running.get(server)?.log ?? ""
  yield* Effect.addFinalizer(() => Effect.forEach(servers, (server) => ended(server, "SIGKILL")))

  const ca = readFileSync(join(folder, "certs/ca.crt"))
  /** Waits until a probe answers 200. */
  const probe = (server: Server, path: string) =>
    Effect.callback<void, "No">((resume) => {
      get({ host: "127.0.0.1", port: portOf(server), path, ca, agent: false }, (response) => {
        response.resume()
        resume(response.statusCode === 200 ? Effect.void : Effect.fail("No"))
      }).on("error", () => resume(Effect.fail("No")))
    }).pipe(
      Effect.retry(polling),
      Effect.raceFirst(Effect.map(ended(server), () => assert.fail(`${server.id} has ended:\n${logOf(server)}`)))
    )

  /** Runs a command of the page in the operator's folder. */
  const operate = (line: string) => {
    const [, id, inPod] = /^kubectl exec (?:-i )?(\S+) -- (.*)$/.exec(line) ?? []
    const pod = servers.find((one) => one.id === id)
    const endpoints = local(recipe.operator["TITAN_ENDPOINTS"] ?? "")
    return pod === undefined
      ? bash(local(line), folder, { ...base, ...recipe.operator, TITAN_ENDPOINTS: endpoints })
      : bash(local(inPod ?? ""), folder, environmentOf(pod))
  }
  const siteOf = (server: Server) => `http://127.0.0.1:${portOf(server) + 1}`
  return { folder, start, ended, logOf, probe, operate, emptyVolume, environmentOf, siteOf }
})
