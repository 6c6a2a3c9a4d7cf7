/**
 * Deploys a conversion that exhausts the heap of real servers without a pause.
 *
 * @module-tag long/memory
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import { connect } from "titan-raft/promise"
import { run } from "../cli/titan.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"

const program = join(import.meta.dirname, "conversionServer.ts")
const nodeOptions = ["--max-old-space-size=128", "--max-semi-space-size=4"]
const patiently = { schedule: Schedule.spaced(100), times: 600 }

const crashesOf = (node: LocalCluster.LocalNode): number => node.output().split("heap out of memory").length - 1

it.live.each([1, 3])(
  "a conversion that exhausts the heap ends one of %i servers once, and is called off until it is corrected",
  (size) =>
    Effect.gen(function*() {
      const env = { RELEASE: "first" }
      const root = yield* temporaryDirectory
      const { leader, nodes, urls } = yield* LocalCluster.make({ size, root, nodeOptions, program, envOf: () => env })
      yield* leader
      const titan = yield* Effect.acquireRelease(
        Effect.sync(() => connect({ endpoints: urls, deadlineMs: 60_000 })),
        (client) => Effect.promise(() => client.close())
      )
      const count = Effect.promise(() => titan.machine("counter").propose({}))
      const deploy = Effect.fnUntraced(function*(release: string) {
        env.RELEASE = release
        yield* Effect.forEach(nodes, (node) => node.stop("SIGKILL"))
        yield* Effect.forEach(nodes, (node) => node.start)
      })
      const awaitSwitch = Effect.repeat(
        run(["status", "--wait-for-switch", "30s", ...urls.flatMap((url) => ["--endpoint", url])]),
        {
          until: ({ code }) => code !== 4,
          times: 20
        }
      )
      assert.strictEqual(yield* count, 1)

      yield* deploy("greedy")
      const crashed = yield* Effect.raceAll(nodes.map((node) => Effect.as(node.ended, node)))
      if (size > 1) {
        assert.strictEqual(yield* count, 2)
        assert.include(nodes.map((node) => node.output()).join(), `${crashed.id} was lost while it tried`)
      }
      yield* crashed.start
      yield* Effect.retry(LocalCluster.status(crashed.url), patiently)
      const { code, stderr, stdout } = yield* awaitSwitch
      assert.include(stdout + stderr, `on ${crashed.id}, the process ended during the conversion`)
      assert.strictEqual(code, 3)
      const before = Number(yield* count)

      yield* deploy("corrected")
      assert.strictEqual((yield* awaitSwitch).code, 0)
      assert.strictEqual(yield* count, before + 1001)
      assert.deepStrictEqual(nodes.map(crashesOf), nodes.map((node) => Number(node === crashed)))
    }),
  180_000
)
