/**
 * Reads the recipes that deploy `examples/auction`, from its folder `deploy` and from their page.
 * Each becomes the commands, variables and files that its supervisor would give to three servers.
 */
import { assert } from "@effect/vitest"
import * as Yaml from "effect/encoding/Yaml"
import * as Result from "effect/Result"
import { readFileSync } from "node:fs"
import { basename, join } from "node:path"
import { pageOf, root, valueOf } from "../docs/Pages.ts"

export type Environment = Readonly<Record<string, string | undefined>>

export const read = (path: string): string => readFileSync(join(root, path), "utf8")

/** Returns the variables of all words with the form `NAME=value`. */
const assignments = (text: string): Record<string, string> =>
  Object.fromEntries([...text.matchAll(/([A-Z_]+)=(\S*)/g)].map(([, name, value]) => [name, value]))

export const readDockerfile = (path: string) => {
  const text = read(path).replaceAll(/^#.*\n/gm, "").replaceAll("\\\n", "")
  /** Returns the operands of each instruction with this name. */
  const instructions = (name: string): ReadonlyArray<string> =>
    [...text.matchAll(new RegExp(`^${name} +(.*)$`, "gm"))].map(([, operands = ""]) => operands)
  return {
    text,
    instructions,
    environment: assignments(instructions("ENV").join(" ")),
    healthCheck: /--eval "(.*)"/.exec(instructions("HEALTHCHECK")[0] ?? "")?.[1] ?? ""
  }
}

export const image = readDockerfile("examples/auction/deploy/Dockerfile")
export const unit = read("examples/auction/deploy/auction.service")

const page = pageOf("docs/operations/deploy.md")

/** Returns the first block of the page that has this text, without its line continuations. */
const blockWith = (part: string): string =>
  page.fences.find(({ text }) => text.includes(part))?.text.replaceAll("\\\n", "") ?? assert.fail(part)

/** The value that the operator puts in the place of each `RANDOM`. */
export const random = "0123456789abcdef".repeat(2)

const savedAs = (name: string): string =>
  page.fences.find((fence) => valueOf(fence, "file") === name)?.text.replaceAll("RANDOM", random) ?? assert.fail(name)

const first = (pattern: RegExp, text: string): string => pattern.exec(text)?.[1] ?? assert.fail(String(pattern))

export interface Server {
  readonly id: string
  /** The host in its URL. */
  readonly host: string
  readonly environment: Environment
  /** For each path that the server sees, the file in the operator's folder. */
  readonly files: ReadonlyMap<string, string>
  /** The directory that it keeps, and the only one that it may write to. */
  readonly volume: string
}

export interface Recipe {
  readonly name: string
  /** Creates the certificates and tokens. */
  readonly prepare: string
  readonly command: ReadonlyArray<string>
  readonly servers: ReadonlyArray<Server>
  /** The operator's variables for `titan`. */
  readonly operator: Environment
  /** The two commands that remove the second server and add it again. */
  readonly replace: ReadonlyArray<string>
  readonly stopSeconds: number
}

const inFolder = (name: string): string => /\.(?:crt|key)$/.test(name) ? `certs/${name}` : name

/** Returns the recipe for three machines that have the page's files in `/etc/auction`. */
const onMachines = (base: Environment, volume: string, envFile: string) => ({
  prepare: blockWith("--host 10.0.0.1"),
  operator: assignments(blockWith("export TITAN_ENDPOINTS")),
  replace: blockWith("member remove n2").trim().split("\n"),
  servers: [1, 2, 3].map((n): Server => {
    const own = (text: string) => text.replaceAll("n1", `n${n}`).replaceAll("10.0.0.1", `10.0.0.${n}`)
    const lines = savedAs("n1/env").split("\n").map((line, i) => i < 4 ? own(line) : line)
    const names = own(first(/-m 0640 (.*) \/etc\/auction$/m, blockWith("enable --now auction"))).split(" ")
    assert.include(names.map((name) => `/etc/auction/${name}`), envFile)
    return {
      id: `n${n}`,
      host: `10.0.0.${n}`,
      environment: { ...base, ...assignments(lines.join("\n")) },
      files: new Map(names.filter((name) => name !== "env").map((name) => [`/etc/auction/${name}`, inFolder(name)])),
      volume
    }
  })
})

const inUnit = (key: string): string => first(new RegExp(`^${key}=(.*)$`, "m"), unit)

export const systemd: Recipe = {
  name: "systemd",
  command: inUnit("ExecStart").replace("/usr/bin/node", "node").split(" "),
  stopSeconds: Number(inUnit("TimeoutStopSec")),
  ...onMachines(
    assignments(inUnit("Environment")),
    `/var/lib/${inUnit("StateDirectory")}`,
    inUnit("EnvironmentFile")
  )
}

const run = blockWith("--name auction --init")
const command: ReadonlyArray<string> = JSON.parse(image.instructions("CMD").at(-1) ?? "")

export const docker: Recipe = {
  name: "Docker",
  command,
  stopSeconds: Number(first(/--stop-timeout (\d+)/, run)),
  ...onMachines(image.environment, first(/--volume auction:(\S+)/, run), first(/--env-file (\S+)/, run))
}

interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string; readonly scheme: string }
}

interface Container {
  readonly env: ReadonlyArray<{ readonly name: string; readonly value?: string }>
  readonly envFrom: ReadonlyArray<{ readonly secretRef: { readonly name: string } }>
  readonly ports: ReadonlyArray<{ readonly name: string; readonly containerPort: number }>
  readonly lifecycle: { readonly preStop: { readonly exec: { readonly command: ReadonlyArray<string> } } }
  readonly startupProbe: Probe
  readonly livenessProbe: Probe
  readonly readinessProbe: Probe
  readonly volumeMounts: ReadonlyArray<
    { readonly name: string; readonly mountPath: string; readonly subPathExpr?: string }
  >
}

interface Secret {
  readonly secretName: string
  readonly items?: ReadonlyArray<{ readonly key: string; readonly path: string }>
}

interface Resource {
  readonly kind: string
  readonly metadata: { readonly name: string }
  readonly spec: {
    readonly replicas: number
    readonly serviceName: string
    readonly ports: ReadonlyArray<object>
    readonly template: {
      readonly spec: {
        readonly containers: ReadonlyArray<Container>
        readonly terminationGracePeriodSeconds: number
        readonly volumes: ReadonlyArray<{ readonly name: string; readonly secret: Secret }>
      }
    }
  }
}

export const resources = Result.getOrThrow(
  Yaml.parseAll(read("examples/auction/deploy/kubernetes.yaml"))
) as ReadonlyArray<Resource>

const set = resources.find(({ kind }) => kind === "StatefulSet") ?? assert.fail()
const pod = set.spec.template.spec
export const container = pod.containers[0] ?? assert.fail()

/** Returns the operands with which the page creates this Secret. */
const secretOf = (name: string): string =>
  first(new RegExp(`create secret generic ${name} (.*)`), blockWith("generic auction-env"))

const filesOf = ({ items, secretName }: Secret): ReadonlyArray<readonly [path: string, source: string]> => {
  const sources = [...secretOf(secretName).matchAll(/--from-file=(\S+)/g)].map(([, source = ""]) => source)
  return items?.map(({ key, path }) => [path, sources.find((one) => basename(one) === key) ?? assert.fail(key)])
    ?? sources.map((source) => [basename(source), source])
}

const podNamed = (id: string): Server => ({
  id,
  host: `${id}.${set.spec.serviceName}`,
  environment: Object.assign(
    { ...image.environment },
    ...container.envFrom.map(({ secretRef }) =>
      assignments(savedAs(first(/env-file=(\S+)/, secretOf(secretRef.name))))
    ),
    ...container.env.map(({ name, value = id }) => ({ [name]: value }))
  ),
  files: new Map(container.volumeMounts.flatMap(({ mountPath, name, subPathExpr }) => {
    const files = pod.volumes.filter((one) => one.name === name).flatMap(({ secret }) => filesOf(secret))
    return subPathExpr === undefined
      ? files.map(([path, source]) => [`${mountPath}/${path}`, source] as const)
      : files.filter(([path]) => path === subPathExpr.replace("$(TITAN_ID)", id))
        .map(([, source]) => [mountPath, source] as const)
  })),
  volume: container.volumeMounts.find(({ name }) => name === "data")?.mountPath ?? assert.fail()
})

export const kubernetes: Recipe = {
  name: "Kubernetes",
  prepare: blockWith("--node auction-0"),
  command,
  servers: Array.from({ length: set.spec.replicas }, (_, i) => podNamed(`${set.metadata.name}-${i}`)),
  operator: {},
  replace: blockWith("member remove auction-1").trim().split("\n"),
  stopSeconds: pod.terminationGracePeriodSeconds - Number(container.lifecycle.preStop.exec.command[1])
}

export const all: ReadonlyArray<Recipe> = [systemd, docker, kubernetes]
