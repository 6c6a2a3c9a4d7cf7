/**
 * Checks that the reference pages describe everything in the code, and nothing else.
 */
import { assert, describe, it } from "@effect/vitest"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { connect, type EmbeddedServer } from "../../src/promise.ts"
import * as Api from "../../src/server/api/Api.ts"
import * as Machine from "../../src/services/Machine.ts"
import { pageOf, root } from "./Pages.ts"

const http = pageOf("docs/reference/http.md").text
const errors = pageOf("docs/reference/errors.md").text

const spec = OpenApi.fromApi(Api.Api)
const operations = Object.entries(spec.paths).flatMap(([path, methods]) =>
  (["get", "put", "post", "delete"] as const).flatMap((method) => {
    const operation = methods[method]
    return operation === undefined ? [] : [{ route: `${method.toUpperCase()} ${path}`, operation }]
  })
)

const sorted = (names: Iterable<string>) => [...new Set(names)].toSorted()

/** Returns the names in backquotes at the start of table rows. */
const rowsOf = (text: string): ReadonlyArray<string> =>
  [...text.matchAll(/^\| ((?:`[^`]+`(?:, )?)+)/gm)].flatMap(([, names]) =>
    [...(names ?? "").matchAll(/`([^`]+)`/g)].map(([, name]) => name ?? "")
  )

const sectionOf = (text: string, title: string): string => text.split(`\n## ${title}\n`)[1]?.split("\n## ")[0] ?? ""

/** Returns all members of a client and of what its methods make, such as `queue("a").add`. */
const promiseMembers = (): ReadonlyArray<string> => {
  const titan = connect({ endpoints: ["http://127.0.0.1:7101"] })
  const made = [
    titan.cron,
    titan.leases,
    titan.queue("a"),
    titan.rateLimit("a", { limit: 1, window: "1 minute" }),
    titan.cache("a", { lookup: String, timeToLive: "1 minute" }),
    titan.circuitBreaker("a"),
    titan.machine("a"),
    titan.database("a"),
    titan.schema(String)
  ]
  const ofServers: Record<keyof EmbeddedServer, true> = {
    id: true,
    url: true,
    handler: true,
    attach: true,
    stopped: true
  }
  return [titan, ...made, ofServers].flatMap((one) => Object.keys(one))
}

/** Returns the names at the start of table rows under a heading, without arguments or members. */
const machineRowsOf = (title: string): ReadonlyArray<string> => {
  const section = pageOf("docs/reference/state-machines.md").text.split(`# ${title}\n`)[1]?.split("\n#")[0] ?? ""
  return sorted(rowsOf(section).map((name) => name.replace(/[(.].*/, "")))
}

type Procedure = Machine.Procedure

/** The compiler requires each option here, so a new one fails the test until the page has it. */
const makeOptions: Record<keyof Machine.Options<number, Procedure, Procedure, never, never>, true> = {
  commands: true,
  queries: true,
  event: true,
  keepKeys: true,
  version: true,
  previous: true,
  convert: true,
  isKnown: true,
  levels: true,
  sharedKeys: true,
  dropKeys: true
}

const implementOptions: Record<keyof Machine.ImplementOptions<never, Procedure, Procedure>, true> = {
  state: true,
  initial: true,
  version: true,
  sameHandlers: true,
  usesTime: true,
  roles: true,
  shrinks: true,
  isFullFor: true
}

const clientMembers: Record<keyof Machine.Client<never, never>, true> = {
  watch: true,
  events: true,
  withPosition: true,
  position: true
}

describe("the reference of Machine", () => {
  const definition = Machine.make("bell", { commands: [Rpc.make("Ring")], queries: [Rpc.make("Check")] })
  const internal = new Set(["~versions", "convertedAt"])
  const tables: Record<string, object> = {
    "Functions of `Machine`": Machine,
    "Options of `make` and `contract`": makeOptions,
    "Options of `implement`": implementOptions,
    "The definition": definition,
    "The client": clientMembers
  }

  for (const [title, described] of Object.entries(tables)) {
    it(`has exactly one row for each name under "${title}"`, () => {
      assert.deepStrictEqual(machineRowsOf(title), sorted(Object.keys(described).filter((name) => !internal.has(name))))
    })
  }
})

describe("the reference", () => {
  it("lists exactly the routes of the API", () => {
    const written = rowsOf(http).filter((name) => /^(?:GET|PUT|POST|DELETE) /.test(name))
    // Routes outside of the API definition, served by `Metrics.ts`, `LogLevel.ts` and OpenAPI
    // itself.
    const others = ["GET /metrics", "GET /v1/log-level", "PUT /v1/log-level", "GET /openapi.json"]
    assert.deepStrictEqual(sorted(written), sorted([...operations.map(({ route }) => route), ...others]))
  })

  it("lists every parameter and header of requests", () => {
    const parameters = operations.flatMap(({ operation }) => operation.parameters ?? [])
      .filter((parameter) => parameter.in !== "path").map(({ name }) => name)
    assert.isAbove(parameters.length, 10)
    assert.deepStrictEqual(sorted(parameters).filter((name) => !http.includes(`\`${name}\``) && name !== "dry-run"), [])
    assert.include(http, "?dry-run=true")
  })

  it("lists the status of every API error", () => {
    const declared = Object.entries<unknown>(Api).flatMap(([name, value]) => {
      const status = Schema.isSchema(value) ? value.ast.annotations?.["httpApiStatus"] : undefined
      return typeof status === "number" ? [`${status} ${name}`] : []
    })
    const rows = sectionOf(errors, "Statuses and codes").matchAll(/^\| \[`(\w+)`\]\S* \| (\d+)/gm)
    const written = [...rows].map(([, name, status]) => `${status} ${name}`)
    assert.isAbove(declared.length, 15)
    // `ConnectionLimits.ts` sends this error before it reads a request.
    assert.includeMembers(written, [...declared, "503 TooManyConnections"])
  })

  it("describes every error", () => {
    const declared = [...publicSource.matchAll(/Tagged(?:Error<\w+>\(\)|Error)\(\s*"(\w+)"/g)].map(([, tag]) =>
      tag ?? ""
    )
    assert.isAbove(declared.length, 25)
    const described = new Set(rowsOf(errors))
    // These errors pass only between parts of the client.
    const internal = new Set(["Cut", "Lost", "Unreachable"])
    assert.deepStrictEqual(sorted(declared).filter((tag) => !described.has(tag) && !internal.has(tag)), [])
  })

  it("lists everything that programs without Effect can call", () => {
    const { text } = pageOf("docs/features/promises.md")
    const missing = promiseMembers().filter((name) => !new RegExp(String.raw`\.${name}\b`).test(text))
    assert.deepStrictEqual(missing, [])
  })
})

const publicSource = [
  ...readdirSync(join(root, "src/services"), { recursive: true, encoding: "utf8" })
    .filter((file) => file.endsWith(".ts"))
    .map((file) => `src/services/${file}`),
  "src/server/api/Errors.ts",
  "src/layers/kv/KeyValueClient.ts",
  "src/promise.ts"
].map((file) => readFileSync(join(root, file), "utf8")).join("\n")
