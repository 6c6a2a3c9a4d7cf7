/**
 * Runs a day's work with `etcdctl` on Titan and on etcd, and compares the outputs.
 *
 * @module-tag long/etcd
 */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { describeWith } from "../tools/describeWith.ts"
import { Clusters, layer as clusters } from "./Clusters.ts"
import { differences } from "./Differences.ts"
import * as Transcript from "./Transcript.ts"

const folder = join(import.meta.dirname, "transcripts")

/** `membership` comes last, because it removes a member. */
const names = readdirSync(folder).toSorted((a, b) => Number(a === "membership.sh") - Number(b === "membership.sh"))

const run = Effect.fnUntraced(function*(name: "etcd" | "titan", script: string) {
  const { [name]: cluster, directory } = yield* Clusters
  const env = { ETCDCTL_API: "3", ETCDCTL_ENDPOINTS: (yield* cluster).map(({ endpoint }) => endpoint).join(",") }
  return Transcript.comparable(yield* Transcript.run(script, { cwd: yield* directory, env }))
})

describeWith(["etcd", "etcdctl", "curl"], "etcdctl", () => {
  layer(clusters, { timeout: "1 minute", excludeTestServices: true })((it) => {
    for (const file of names) {
      const script = readFileSync(join(folder, file), "utf8")
      it.effect(`${/^# (.*)/.exec(script)?.[1]}`, () =>
        Effect.gen(function*() {
          const [reference, actual] = yield* Effect.all([run("etcd", script), run("titan", script)], { concurrency: 2 })
          for (const [i, step] of actual.entries()) {
            const known = differences.find(({ command }) => command.test(step.command))
            if (known === undefined) {
              assert.deepStrictEqual(step, reference[i])
              continue
            }
            assert.notStrictEqual(step.output, reference[i]?.output, `${step.command}: remove this known difference`)
            assert.include(step.output, known.titan, step.command)
          }
        }), { timeout: 180_000 })
    }
  })
})
