/**
 * Checks the deployment files: their settings must exist and fit together, and must agree with each
 * other and with the package.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Yaml from "effect/encoding/Yaml"
import * as Result from "effect/Result"
import { execFile, spawnSync } from "node:child_process"
import { once } from "node:events"
import { globSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { join, resolve } from "node:path"
import { promisify } from "node:util"
import { runHere } from "../cli/titan.ts"
import { pageOf, valueOf } from "../docs/Pages.ts"
import { describeWith } from "../tools/describeWith.ts"
import { read, readDockerfile } from "./Recipes.ts"

const root = resolve(import.meta.dirname, "../..")
const manifest: {
  readonly bin: { readonly titan: string }
  readonly engines: { readonly node: string }
  readonly files: ReadonlyArray<string>
} = JSON.parse(read("package.json"))

type Environment = Record<string, string>

const { environment: ofImage, healthCheck, instructions, text: dockerfile } = readDockerfile("Dockerfile")

/**
 * Returns the settings that `titan serve` reads from these variables. Fails if they do not work
 * together or if a variable is unknown. The check ends at the certificate, which this machine
 * doesn't have.
 */
const settingsOf = Effect.fnUntraced(function*(environment: Environment) {
  const { code, stderr, stdout } = yield* runHere(["serve", "--print-config"], environment)
  assert.match(stderr, /^titan: --tls-cert \/(?:certs|identity)\/\S+: ENOENT[^\n]*$/)
  assert.strictEqual(code, 2)
  const valueOfKey = (key: string): unknown =>
    JSON.parse(new RegExp(`^${key} = (.*?) +# `, "m").exec(stdout)?.[1] ?? "null")
  return {
    id: valueOfKey("id"),
    peers: valueOfKey("peers") as ReadonlyArray<string>,
    listen: valueOfKey("listen"),
    tokens: valueOfKey("tokens")
  }
})

/**
 * Checks that the servers form one cluster: all have the same peers, among them themselves, at the
 * port of the image, and all use TLS and tokens.
 */
const assertCluster = Effect.fnUntraced(function*(environments: ReadonlyArray<Environment>) {
  const servers = yield* Effect.forEach(environments, (one) => settingsOf({ ...ofImage, ...one }))
  const [first] = servers
  assert.deepStrictEqual(first?.peers.map((peer) => peer.split("=")[0]), servers.map(({ id }) => id))
  for (const { id, listen, peers, tokens } of servers) {
    assert.deepStrictEqual(peers, first?.peers)
    assert.match(peers.find((peer) => peer.startsWith(`${id}=`)) ?? "", /=https:.*:7100$/)
    assert.strictEqual(listen, "[::]:7100")
    assert.strictEqual(tokens, "/certs/tokens")
  }
})

describe("Dockerfile", () => {
  it("copies exactly the files that .dockerignore admits, and they all exist", () => {
    const sent = read(".dockerignore").split("\n").flatMap((line) => line.startsWith("!") ? [line.slice(1)] : [])
    const copied = instructions("COPY").filter((one) => !one.startsWith("--from")).flatMap((one) =>
      one.split(" ").slice(0, -1)
    )
    assert.sameMembers([...new Set(copied)], sent)
    assert.deepStrictEqual(sent.filter((path) => globSync(path, { cwd: root }).length === 0), [])
  })

  it("uses the Node that Titan requires, and exposes one port", () => {
    const [base, ...stages] = instructions("FROM")
    assert.strictEqual(base?.match(/^node:(\d+)\.\d+\.\d+-slim AS base$/)?.[1], manifest.engines.node.match(/\d+/)?.[0])
    assert.isTrue(stages.every((stage) => stage.startsWith("base")))
    assert.deepStrictEqual(instructions("EXPOSE"), ["7100"])
    assert.include(dockerfile, `ln -s /titan/${manifest.bin.titan.replace("./", "")} `)
  })

  it.live("has a health check that fails if the server does", () =>
    Effect.promise(async () => {
      let status = 200
      const asked: Array<string | undefined> = []
      const server = createServer((request, response) => {
        asked.push(request.url)
        response.writeHead(status).end()
      }).listen(0, "127.0.0.1")
      await once(server, "listening")
      const { port } = server.address() as AddressInfo
      const isHealthy = () =>
        promisify(execFile)(process.execPath, ["--eval", healthCheck], { env: { TITAN_LISTEN: `[::]:${port}` } }).then(
          () => true,
          () => false
        )
      const answers = [await isHealthy()]
      status = 503
      answers.push(await isHealthy())
      server.close()
      answers.push(await isHealthy())
      assert.deepStrictEqual([answers, asked], [[true, false, false], ["/livez", "/livez"]])
    }))
})

describe("compose.yaml", () => {
  interface Service {
    readonly environment?: Environment
    readonly volumes: ReadonlyArray<string>
  }
  const { services, volumes } = Result.getOrThrow(Yaml.parse(read("compose.yaml"))) as {
    readonly services: Readonly<Record<string, Service>>
    readonly volumes: object
  }
  const servers = Object.values(services).flatMap(({ environment }) =>
    environment?.["TITAN_ID"] === undefined ? [] : [environment]
  )

  it.live("has three servers that form one cluster, each with its own volume", () =>
    Effect.gen(function*() {
      assert.lengthOf(servers, 3)
      yield* assertCluster(servers)
      for (const one of servers) assert.strictEqual(one["TITAN_TLS_CERT"], `/certs/${one["TITAN_ID"]}.crt`)
      const mounted = Object.values(services).flatMap((service) => service.volumes.map((one) => one.split(":")[0]))
      assert.sameMembers([...new Set(mounted)], Object.keys(volumes))
      assert.deepStrictEqual(
        ["n1", "n2", "n3"].map((id) => services[id]?.volumes[0]),
        ["n1", "n2", "n3"].map((id) => `${id}:/data`)
      )
    }))

  it("has commands that connect to these servers", () => {
    const endpoints = servers[0]?.["TITAN_PEERS"]?.replaceAll(/\bn\d=/g, "")
    assert.strictEqual(services["titan"]?.environment?.["TITAN_ENDPOINTS"], endpoints)
  })
})

describe("ops/kubernetes/titan.yaml", () => {
  interface Pod {
    readonly containers: ReadonlyArray<{
      readonly env: ReadonlyArray<{ readonly name: string; readonly value?: string }>
      readonly ports: ReadonlyArray<{ readonly containerPort: number }>
      readonly volumeMounts: ReadonlyArray<
        { readonly name: string; readonly mountPath: string; readonly subPathExpr?: string }
      >
    }>
    readonly volumes: ReadonlyArray<{
      readonly name: string
      readonly secret: { readonly items?: ReadonlyArray<{ readonly key: string; readonly path: string }> }
    }>
    readonly topologySpreadConstraints: ReadonlyArray<object>
  }
  interface Resource {
    readonly kind: string
    readonly metadata: { readonly name: string }
    readonly spec: {
      readonly replicas: number
      readonly selector: object
      readonly serviceName: string
      readonly ports: ReadonlyArray<{ readonly port: number }>
      readonly template: { readonly spec: Pod }
    }
  }
  const resources = Result.getOrThrow(Yaml.parseAll(read("ops/kubernetes/titan.yaml"))) as ReadonlyArray<Resource>
  const find = (kind: string) => resources.find((resource) => resource.kind === kind)

  it.live("has pods that form one cluster under the names of their service", () =>
    Effect.gen(function*() {
      const set = find("StatefulSet")
      const service = find("Service")
      const [container] = set?.spec.template.spec.containers ?? []
      assert.ok(set !== undefined && service !== undefined && container !== undefined)
      const servers = Array.from({ length: set.spec.replicas }, (_, i) => {
        const id = `${set.metadata.name}-${i}`
        return Object.fromEntries(
          container.env.map(({ name, value = id }) => [name, value.replaceAll("$(TITAN_ID)", id)])
        )
      })
      yield* assertCluster(servers)
      const urls = servers.map((one) => `https://${one["TITAN_ID"]}.${set.spec.serviceName}:7100`)
      assert.strictEqual(servers[0]?.["TITAN_ENDPOINTS"], urls.join(","))
      assert.strictEqual(
        servers[0]?.["TITAN_PEERS"],
        servers.map((one, i) => `${one["TITAN_ID"]}=${urls[i]}`).join(",")
      )
      assert.strictEqual(service.metadata.name, set.spec.serviceName)
      assert.deepStrictEqual([service.spec.ports[0]?.port, container.ports[0]?.containerPort], [7100, 7100])
    }))

  it.each(["titan-0", "titan-1", "titan-2"])("shows %s the files of its settings, and no other key", (id) => {
    const { fences } = pageOf("docs/operations/deploy.md")
    const text = fences.find((fence) => fence.text.includes("create secret generic titan "))?.text ?? ""
    const all = [...text.matchAll(/--from-file=(?:certs\/)?(\S+)/g)].map(([, key = ""]) => ({ key, path: key }))
    const pod = find("StatefulSet")?.spec.template.spec
    const [container] = pod?.containers ?? []
    assert.ok(pod !== undefined && container !== undefined)
    const visible = container.volumeMounts.flatMap(({ mountPath, name, subPathExpr }) => {
      const files = pod.volumes.filter((one) => one.name === name).flatMap(({ secret }) => secret.items ?? all)
      return subPathExpr === undefined
        ? files.map(({ key, path }) => [`${mountPath}/${path}`, key])
        : files.filter(({ path }) => path === subPathExpr.replace("$(TITAN_ID)", id)).map(({ key }) => [mountPath, key])
    })
    const pathIn = (variable: string) => container.env.find(({ name }) => name === variable)?.value
    assert.sameDeepMembers(visible, [
      [pathIn("TITAN_TLS_CA"), "ca.crt"],
      [pathIn("TITAN_TOKENS"), "tokens"],
      [pathIn("TITAN_TLS_CERT"), `${id}.crt`],
      [pathIn("TITAN_TLS_KEY"), `${id}.key`]
    ])
  })

  it("spreads its pods over zones", () => {
    const set = find("StatefulSet")?.spec
    assert.deepInclude(set?.template.spec.topologySpreadConstraints[0], {
      topologyKey: "topology.kubernetes.io/zone",
      maxSkew: 1,
      labelSelector: set?.selector
    })
  })
})

describe("ops/systemd/titan.service", () => {
  const unit = read("ops/systemd/titan.service")
  const page = pageOf("docs/operations/deploy.md")

  it("starts the program that its page installs, with the settings on the page", () => {
    const [, program, config] = /^ExecStart=\/usr\/bin\/node \S+ (\S+) serve --config (\S+)$/m.exec(unit) ?? []
    assert.strictEqual(program, `/opt/titan/node_modules/titan-raft/${manifest.bin.titan.replace("./", "")}`)
    assert.strictEqual(config, "/etc/titan/titan.toml")
    assert.include(page.text, "npm install --prefix /opt/titan ")
    assert.include(manifest.files, "ops")
    const settings = page.fences.find((fence) => valueOf(fence, "file") === "n1/titan.toml")?.text
    assert.include(settings, `data-dir = "/var/lib/${/^StateDirectory=(.*)$/m.exec(unit)?.[1]}"`)
  })

  describeWith(["systemd-analyze"], "according to systemd", () => {
    it("is valid", () => {
      // The check also looks for the programs of the unit, whose errors are ignored here.
      const { stderr } = spawnSync("systemd-analyze", ["verify", join(root, "ops/systemd/titan.service")], {
        encoding: "utf8"
      })
      assert.deepStrictEqual(
        stderr.split("\n").filter((line) => line.includes("titan") && !line.includes("/usr/bin/node")),
        []
      )
    })
  })
})
