/** Three real servers with TLS and a token, and a project that uses them with one library. */
import { assert } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { cpSync, symlinkSync, writeFileSync } from "node:fs"
import * as Https from "node:https"
import { join } from "node:path"
import { createInterface } from "node:readline"
import { text } from "node:stream/consumers"
import * as Database from "../../../src/features/sql/Database.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import { authority, pairOf } from "../../layers/certificates.ts"
import * as LocalCluster from "../../processes/LocalCluster.ts"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import { npmFolder } from "../../tools/Tools.ts"

const { line, token } = Tokens.create("shop", "write")

const status = (url: string) =>
  Effect.tryPromise({
    try: async (signal): Promise<LocalCluster.Status> => {
      const headers = { authorization: `Bearer ${token}` }
      const request = Https.get(`${url}/v1/status`, { ca: authority().certificate, headers, agent: false, signal })
      const [response] = await once(request, "response")
      return JSON.parse(await text(response))
    },
    catch: (cause) => new LocalCluster.NotReady({ message: `${url}: ${String(cause)}` })
  })

const makeCluster = (root: string) => {
  const file = (name: string, content: string) => {
    writeFileSync(join(root, name), content, { mode: 0o600 })
    return join(root, name)
  }
  const argsOf = (id: string) => {
    const { certificate, key } = pairOf(id)
    return [`--tls-cert=${file(`${id}.crt`, certificate)}`, `--tls-key=${file(`${id}.key`, key)}`]
  }
  const args = [
    `--tls-ca=${file("ca.crt", authority().certificate)}`,
    `--tokens=${file("tokens", `${line}\n`)}`,
    "--database=shop",
    ...LocalCluster.patient
  ]
  return LocalCluster.make({ size: 3, root, args, secured: { argsOf, status } })
}

/** Starts a step of `main.mjs` with the address of one server. */
const start = Effect.fnUntraced(function*(root: string, library: string, step: string, at: LocalCluster.LocalNode) {
  const ca = join(root, "ca.crt")
  const env = {
    DATABASE_URL: `${at.url}/v1/sql/shop/`,
    DATABASE_TOKEN: token,
    NODE_EXTRA_CA_CERTS: ca,
    SSL_CERT_FILE: ca
  }
  const child = yield* Effect.acquireRelease(
    Effect.sync(() =>
      spawn(process.execPath, ["main.mjs", library, step], { cwd: root, env: { ...process.env, ...env } })
    ),
    (child) => LocalCluster.stopped(child, "SIGKILL")
  )
  const errors = text(child.stderr)
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]()
  return {
    /** Waits until the step pauses, and returns its line. */
    paused: Effect.promise(async (): Promise<string> => (await lines.next()).value ?? assert.fail(await errors)),
    resume: Effect.sync(() => child.stdin.write("\n")),
    succeeded: Effect.promise(async () => {
      const output = await errors
      assert.strictEqual(await Effect.runPromise(LocalCluster.stopped(child)), 0, output)
    })
  }
})

const make = Effect.fnUntraced(function*(library: string) {
  const root = yield* temporaryDirectory
  cpSync(import.meta.dirname, root, { recursive: true })
  cpSync(join(import.meta.dirname, "../../../src/promise/sql/Prisma.ts"), join(root, "titanPrisma.ts"))
  symlinkSync(join(npmFolder, "node_modules"), join(root, "node_modules"))
  writeFileSync(join(root, "package.json"), `{"type":"module"}`)
  const cluster = yield* makeCluster(root)
  const options = { endpoints: cluster.urls, tls: { ca: authority().certificate }, token, deadlineMs: 30_000 }
  const shop = yield* Effect.provide(Database.named("shop"), yield* Layer.build(RaftClientHttp.layer(options)))
  const follower = Effect.map(
    cluster.leader,
    (leader) => cluster.nodes.find((node) => node !== leader) ?? assert.fail("no follower")
  )
  const run = (step: string, at: LocalCluster.LocalNode) =>
    Effect.scoped(Effect.flatMap(start(root, library, step, at), ({ succeeded }) => succeeded))
  return {
    cluster,
    follower,
    /** The database through Titan's own client. */
    shop,
    run,
    start: (step: string, at: LocalCluster.LocalNode) => start(root, library, step, at),
    /** Starts a server again, and waits until it knows the leader. */
    restart: (node: LocalCluster.LocalNode) =>
      Effect.andThen(
        node.start,
        Effect.retry(Effect.filterOrFail(status(node.url), ({ leader }) => leader !== null), {
          schedule: Schedule.spaced(50),
          times: 600
        })
      )
  }
})

export class Application extends Context.Service<Application, Effect.Success<ReturnType<typeof make>>>()(
  "Application"
) {}

/** The step `first` has created the tables, a user, and a post of that user. */
export const layer = (library: string, first: string) =>
  Layer.effect(
    Application,
    Effect.tap(make(library), ({ follower, run }) => Effect.flatMap(follower, (at) => run(first, at)))
  )
