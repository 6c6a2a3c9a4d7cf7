/**
 * Runs healthy programs whose own cache takes half of the heap.
 *
 * @module-tag long/memory
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { connect } from "../../src/promise.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"

const nodeOptions = ["--max-old-space-size=256", "--max-semi-space-size=4"]
const program = join(import.meta.dirname, "shop.ts")
const patiently = { schedule: Schedule.spaced(100), times: 300 }

it.live(
  "programs with a large cache get no refusal, check their replay, and switch versions",
  () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      writeFileSync(join(root, "release"), "first")
      const cluster = yield* LocalCluster.make({ size: 3, root, nodeOptions, program })
      const titan = yield* Effect.acquireRelease(
        Effect.sync(() => connect({ endpoints: cluster.urls, deadlineMs: 60_000 })),
        (client) => Effect.promise(() => client.close())
      )
      const orders = titan.machine("orders")
      const add = (count: number, length: number) =>
        Effect.replicateEffect(Effect.delay(Effect.promise(() => orders.propose("x".repeat(length))), 50), count)
      const deploy = Effect.fnUntraced(function*(release: string, node: LocalCluster.LocalNode) {
        assert.notInclude(node.output(), "lack of memory")
        writeFileSync(join(root, "release"), release)
        yield* Effect.andThen(node.stop("SIGKILL"), node.start)
      })

      yield* add(100, 5000)
      const node = yield* cluster.leader
      yield* Effect.promise(() => fetch(`${node.url}/v1/snapshot`, { method: "POST" }))
      yield* add(200, 1)
      // The results stay the same, so only the checksum of the state shows the fault.
      yield* deploy("faulty", node)
      yield* Effect.timeout(node.ended, 30_000)
      assert.match(node.output().slice(-2000), /orders.*state|state.*orders/)
      yield* deploy("first", node)

      yield* add(60, 100_000)
      yield* Effect.forEach(cluster.nodes, (one) => deploy("next", one))
      const version = Effect.promise(() => orders.read())
      assert.strictEqual(yield* Effect.repeat(version, { ...patiently, until: (found) => found === 2 }), 2)
      yield* add(20, 100_000)
    }),
  240_000
)
