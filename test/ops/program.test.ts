/**
 * Deploys `examples/auction` by its recipes for systemd, Docker and Kubernetes, on real processes.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { execFile, spawnSync } from "node:child_process"
import { X509Certificate } from "node:crypto"
import { once } from "node:events"
import { readFileSync, writeFileSync } from "node:fs"
import { isIP } from "node:net"
import { join } from "node:path"
import { promisify } from "node:util"
import { WebSocket } from "ws"
import { root } from "../docs/Pages.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as Recipes from "./Recipes.ts"
import * as RecipeServers from "./RecipeServers.ts"

const { container, image, unit } = Recipes
const origin = "https://auction.example.com"

const version2 = `
import { Machine } from "titan-raft"
import { Auction, procedures } from "./auction.ts"
import * as V1 from "./handlers.ts"

const Next = Machine.make("auction", { ...procedures, version: 2, previous: Auction })
const options = { state: V1.State, initial: V1.initial, usesTime: true, roles: { Close: "admin" } }

export const AuctionLive = Machine.upgrade(V1.AuctionLive, Next.implement(options)(V1.handlers))
export { Next as Auction }
`

const secondImage = Effect.map(RecipeServers.buildImage, (app) => {
  writeFileSync(join(app, "version2.ts"), version2)
  for (const [file, old] of [["main.ts", "handlers"], ["api.ts", "auction"], ["sales.ts", "auction"]] as const) {
    const path = join(app, file)
    writeFileSync(path, readFileSync(path, "utf8").replace(`"./${old}.ts"`, `"./version2.ts"`))
  }
  return app
})

/** Signs in and opens a lot, as a browser does. Returns the lot's id. */
const openLot = (site: string, key: string) =>
  Effect.tryPromise(async (signal): Promise<number> => {
    const body = new URLSearchParams({ user: "ada", password: Recipes.random })
    const login = await fetch(`${site}/login`, {
      method: "POST",
      redirect: "manual",
      headers: { origin },
      body,
      signal
    })
    const cookie = login.headers.getSetCookie().map((header) => header.split(";")[0]).join("; ")
    const socket = new WebSocket(`${site}/socket`, { headers: { cookie, origin } })
    const payload = { key, title: "A lamp", cents: 1, minutes: 60 }
    socket.on(
      "open",
      () => socket.send(JSON.stringify({ _tag: "Request", id: "1", tag: "Open", payload, headers: [] }))
    )
    const [reply] = await Promise.race([once(socket, "message"), once(socket, "close")])
    socket.terminate()
    const [{ exit }] = [JSON.parse(String(reply))].flat()
    assert.strictEqual(exit._tag, "Success")
    return exit.value
  })

describe.each(Recipes.all)("the recipe for $name", (recipe) => {
  const { servers } = recipe
  const [first = assert.fail(), second = assert.fail()] = servers
  const titan = recipe === Recipes.kubernetes ? `kubectl exec ${first.id} -- titan` : "titan"

  it("gives each server its volume and the files of its settings, and no other secret", () => {
    for (const { environment, files, id, volume } of servers) {
      assert.strictEqual(environment["TITAN_ID"], id)
      assert.strictEqual(environment["TITAN_PEERS"], servers.map((one) => `${one.id}=https://${one.host}:7100`).join())
      assert.match(environment["TITAN_DATA_DIR"] ?? "", new RegExp(`^${volume}(/|$)`))
      assert.sameDeepMembers(
        [...files],
        [
          [environment["TITAN_TLS_CA"], "certs/ca.crt"],
          [environment["TITAN_TLS_CERT"], `certs/${id}.crt`],
          [environment["TITAN_TLS_KEY"], `certs/${id}.key`],
          [environment["TITAN_TOKENS"], "tokens"],
          [environment["TITAN_TOKEN_FILE"], "auction.token"]
        ]
      )
    }
  })

  it("allows more than 20 seconds for open requests and 10 for Titan", () => {
    assert.isAbove(recipe.stopSeconds, 30)
  })

  it.live("serves through a rolling release and a lost volume", () =>
    Effect.gen(function*() {
      const [app, nextApp] = yield* Effect.all([RecipeServers.buildImage, secondImage])
      const cluster = yield* RecipeServers.make(recipe, app)
      const ready = Effect.forEach(servers, (one) => cluster.probe(one, container.readinessProbe.httpGet.path))
      const isHealthy = Effect.isSuccess(
        Effect.tryPromise(() =>
          promisify(execFile)(process.execPath, ["--eval", image.healthCheck], { env: cluster.environmentOf(second) })
        )
      )
      const status = (expected: RegExp) =>
        Effect.repeat(cluster.operate(`${titan} status`), {
          until: (text) => expected.test(text)
        })

      for (const { host, id } of servers) {
        const certificate = new X509Certificate(readFileSync(join(cluster.folder, `certs/${id}.crt`)))
        assert.strictEqual(isIP(host) ? certificate.checkIP(host) : certificate.checkHost(host), host)
      }
      cluster.start(first, app, { TITAN_TLS_KEY: "missing.key" })
      assert.strictEqual(yield* cluster.ended(first), 1)
      assert.include(cluster.logOf(first), "TITAN_TLS_KEY")
      cluster.start(first, app, { AUCTION_SECRET: "RANDOM" })
      assert.strictEqual(yield* cluster.ended(first), 1)
      assert.include(cluster.logOf(first), "AUCTION_SECRET")

      for (const server of servers) cluster.start(server, app)
      yield* ready
      if (recipe === Recipes.docker) assert.isTrue(yield* isHealthy)

      // Lots get consecutive ids, so a lost or repeated command shows.
      const ids: Array<number> = []
      let turn = 0
      const openNext = Effect.suspend(() =>
        openLot(cluster.siteOf(servers[turn++ % servers.length] ?? first), `lot-${ids.length}`)
      ).pipe(Effect.retry(RecipeServers.polling), Effect.map((id) => ids.push(id)))
      yield* openNext
      const load = yield* Effect.forkScoped(Effect.repeat(openNext, RecipeServers.polling))

      for (const server of servers.toReversed()) {
        assert.strictEqual(yield* cluster.ended(server, "SIGTERM"), 130)
        cluster.start(server, nextApp)
        yield* ready
      }
      yield* status(/auction runs version 2/)

      yield* cluster.ended(second, "SIGKILL")
      if (recipe === Recipes.docker) assert.isFalse(yield* isHealthy)
      cluster.emptyVolume(second)
      cluster.start(second, nextApp)
      assert.strictEqual(yield* cluster.ended(second), 1)
      assert.include(cluster.logOf(second), "titan member")
      const [remove = "", add = ""] = recipe.replace
      yield* cluster.operate(remove)
      cluster.start(second, nextApp)
      yield* cluster.probe(second, container.startupProbe.httpGet.path)
      assert.include(yield* cluster.operate(add), "3 voters")
      yield* ready

      // The new volume must now count for the majority, and know the first key.
      yield* cluster.ended(first, "SIGKILL")
      yield* Fiber.interrupt(load)
      yield* openNext
      assert.strictEqual(yield* Effect.retry(openLot(cluster.siteOf(second), "lot-0"), RecipeServers.polling), 1)
      assert.deepStrictEqual(ids, ids.map((_, i) => i + 1))
    }), { tags: "long/tutorials", timeout: 600_000 })
})

describe("the auction's image", () => {
  it("has the Node version of Titan's image", () => {
    assert.strictEqual(image.instructions("FROM")[0], Recipes.readDockerfile("Dockerfile").instructions("FROM")[0])
  })

  it("listens on the ports that the manifest probes and publishes", () => {
    const { HOST, PORT, TITAN_LISTEN } = image.environment
    assert.deepStrictEqual([HOST, PORT, TITAN_LISTEN], ["0.0.0.0", "8080", "[::]:7100"])
    assert.deepStrictEqual(container.ports, [
      { name: "titan", containerPort: 7100 },
      { name: "http", containerPort: 8080 }
    ])
    assert.deepStrictEqual(
      [container.startupProbe, container.livenessProbe, container.readinessProbe].map(({ httpGet }) => httpGet),
      ["/livez", "/livez", "/readyz"].map((path) => ({ path, port: "titan", scheme: "HTTPS" }))
    )
    assert.deepStrictEqual(Recipes.resources.find(({ metadata }) => metadata.name === "auction-web")?.spec.ports, [
      { name: "http", port: 80, targetPort: "http" }
    ])
  })

  it.live("has all files of the program, and the unit accepts its exit code", () =>
    Effect.gen(function*() {
      const app = yield* RecipeServers.buildImage
      const [server = assert.fail()] = Recipes.docker.servers
      const environment = { ...server.environment, TITAN_PEERS: `${server.id}=https://${server.host}:7100` }
      const alone = { ...server, environment }
      const cluster = yield* RecipeServers.make({ ...Recipes.docker, servers: [alone] }, app)
      cluster.start(alone, app)
      yield* cluster.probe(alone, "/readyz")
      assert.strictEqual(yield* Effect.retry(openLot(cluster.siteOf(alone), "lot"), RecipeServers.polling), 1)
      assert.include(unit, `\nSuccessExitStatus=${yield* cluster.ended(alone, "SIGTERM")}\n`)
    }), 120_000)
})

describeWith(["systemd-analyze"], "the auction's unit", () => {
  it("is valid according to systemd", () => {
    const path = join(root, "examples/auction/deploy/auction.service")
    const { stderr } = spawnSync("systemd-analyze", ["verify", path], { encoding: "utf8" })
    // The check also looks for the unit's program, which may be elsewhere on this machine.
    assert.deepStrictEqual(
      stderr.split("\n").filter((line) => line.includes("auction") && !line.includes("/usr/bin/node")),
      []
    )
  })
})
