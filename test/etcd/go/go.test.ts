/**
 * etcd's own tests of its Go client, and tests of its package `concurrency`, against Titan. With
 * `ETCD_GO_TESTS=etcd` they run against etcd instead, which shows that the tests are right.
 *
 * @module-tag long/etcd
 */
import { assert, describe, it, layer } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { mkdtempSync } from "node:fs"
import { join } from "node:path"
import { temporaryDirectory } from "../../processes/withCluster.ts"
import { describeWith } from "../../tools/describeWith.ts"
import * as Corrections from "./Corrections.ts"
import * as Exceptions from "./Exceptions.ts"
import * as Programs from "./Programs.ts"
import * as Servers from "./Servers.ts"

const system = process.env["ETCD_GO_TESTS"] === "etcd" ? "etcd" : "titan"

/** Compiled tests, and servers for them. */
class Shared extends Context.Service<Shared, {
  readonly program: (name: Programs.Package) => Effect.Effect<Programs.Program, Programs.BuildFailed>
  /** The servers that most tests use. */
  readonly servers: Readonly<Record<Servers.Kind, Servers.Environment>>
  /** Starts other servers, for a test that leaves them unfit for the next one. */
  readonly newServers: (kind: Servers.Kind) => ReturnType<typeof Servers.make>
}>()("titan/test/etcd/go/Shared") {
  static readonly layer = Layer.effect(
    this,
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const newServers = (kind: Servers.Kind) => Servers.make(system, mkdtempSync(join(root, "servers-")), kind)
      const programs = new Map<Programs.Package, ReturnType<typeof Programs.build>>()
      for (const name of Programs.packages) programs.set(name, yield* Effect.cached(Programs.build(name, root)))
      return {
        program: (name: Programs.Package) => programs.get(name) ?? Programs.build(name, root),
        servers: { stoppable: yield* newServers("stoppable"), steady: yield* newServers("steady") },
        newServers
      }
    })
  )
}

const changesMembers = /^TestMember(?:Add|AddForLearner|Remove|Update)$|Learner.*Cluster/

/** The next test would have to revoke thousands of leases before it could begin. */
const leavesLeases = /^TestV3Lease\w+Stress$/

const exceptions = new Set(
  [...Exceptions.needOtherServers, ...system === "titan" ? Exceptions.differ : []].flatMap(({ tests }) => tests)
)

const run = Effect.fnUntraced(function*(name: Programs.Package, test: string, kind: Servers.Kind) {
  const { newServers, program, servers } = yield* Shared
  const { run } = yield* program(name)
  const environment = changesMembers.test(test) || leavesLeases.test(test) ? yield* newServers(kind) : servers[kind]
  const { output, result } = yield* run(test, {
    ...environment,
    TEST_NUMBERING: Exceptions.expectSmallRevisions.has(test) ? "new cluster" : ""
  }).pipe(
    // A test skips itself if it could not create its situation in time.
    Effect.repeat({
      while: ({ output, result }) => result === "skipped" && output.includes("not fast enough"),
      times: 20
    })
  )
  assert.strictEqual(result, "passed", output)
})

describeWith(["Go", "etcd's sources"], `etcd's tests pass with ${system}`, () => {
  layer(Shared.layer, { excludeTestServices: true, timeout: "1 minute" })((it) => {
    for (const name of Programs.packages) {
      describe(name, () => {
        const stopping = Programs.stoppingMembers(name)
        for (const test of Programs.testsOf(name).filter((one) => !exceptions.has(one))) {
          // The first test of a package also waits for the compiler.
          it.effect(test, () => run(name, test, stopping.has(test) ? "stoppable" : "steady"), 300_000)
        }
      })
    }
  })
})

describe("a correction of etcd's tests", () => {
  const source = "package p\n\nfunc a() {\n\tx()\n}\n\nfunc b() {\n\tx()\n\ty()\n\ty()\n}\n"
  const corrected = (within: string, find: string) =>
    Corrections.apply(source, { file: "", within, find, replace: "z()" })

  it("changes only its own function", () => {
    assert.strictEqual(corrected("b", "x()"), source.replace("x()\n\ty()", "z()\n\ty()"))
  })

  it("is refused unless its text occurs exactly once in that function", () => {
    for (const [within, find] of [["a", "y()"], ["b", "y()"], ["c", "x()"]] as const) {
      assert.isUndefined(corrected(within, find), `${find} in ${within}`)
    }
  })
})
