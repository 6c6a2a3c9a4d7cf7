/**
 * Uses Debian's `python3-etcd3` with Titan.
 *
 * @module-tag long/etcd
 */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { join } from "node:path"
import { promisify } from "node:util"
import { describeWith } from "../tools/describeWith.ts"
import * as Tools from "../tools/Tools.ts"
import { Clusters, layer as clusters, present } from "./Clusters.ts"

describeWith(["Python with etcd3"], "python3-etcd3", () => {
  layer(clusters, { timeout: "1 minute", excludeTestServices: true })((it) => {
    for (const name of present) {
      it.effect(`works with ${name}`, () =>
        Effect.gen(function*() {
          const [member] = yield* (yield* Clusters)[name]
          const program = join(import.meta.dirname, "python_client.py")
          const run = promisify(execFile)(Tools.pathOf("Python with etcd3"), [program, member?.endpoint ?? ""], {
            timeout: 50_000
          })
          // The library may report on stderr that its connection was closed, which the program did.
          const { stderr, stdout } = yield* Effect.promise(() => run)
          assert.strictEqual(stdout, "done\n", stderr)
        }))
    }
  })
})
