/**
 * Saves a cluster of three processes during writes, deletes all of its disks and restores it.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { rmSync, statSync } from "node:fs"
import { join } from "node:path"
import * as Titan from "../cli/titan.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { caughtUp, temporaryDirectory } from "./withCluster.ts"

interface Written {
  readonly key: string
  readonly revision: number
}

const write = (url: string, name: string) =>
  Effect.forEach(
    Array.from({ length: 20 }, (_, i) => `${name}-${i}`),
    (key) =>
      Effect.tryPromise(async (): Promise<Written> => {
        const response = await fetch(`${url}/v1/kv/${key}`, { method: "PUT", body: `value of ${key}` })
        if (response.status !== 200) throw new Error(await response.text())
        const { revision }: { revision: number } = JSON.parse(await response.text())
        return { key, revision }
      }).pipe(Effect.retry({ schedule: Schedule.spaced(50), times: 400 }), Effect.orDie),
    { concurrency: 8 }
  )

/**
 * Returns all keys with their revisions, and checks their values. Includes keys that should not
 * exist.
 */
const list = (url: string) =>
  Effect.promise(async () => {
    const response = await fetch(`${url}/v1/kv?limit=1000`)
    const { items }: { items: ReadonlyArray<Written & { readonly value: string }> } = JSON.parse(await response.text())
    for (const { key, value } of items) assert.strictEqual(atob(value), `value of ${key}`)
    return items.map(({ key, revision }) => ({ key, revision }))
  })

const inOrder = (all: ReadonlyArray<Written>) => all.toSorted((a, b) => a.key < b.key ? -1 : 1)

const titan = Effect.fnUntraced(function*(...args: ReadonlyArray<string>) {
  const { code, stderr, stdout } = yield* Titan.runHere([...args, "--json"])
  assert.strictEqual(code, 0, stderr)
  const said: Record<string, unknown> = JSON.parse(stdout)
  return said
})

const highest = (all: ReadonlyArray<Written>): number => Math.max(...all.map(({ revision }) => revision))

describe("a cluster of three that loses all disks after a snapshot", () => {
  it.live(
    "is restored to three servers with every key and revision from before the snapshot, and assigns only higher revisions",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const file = join(root, "titan.snapshot")
        const cluster = yield* LocalCluster.make({ size: 3, root, args: LocalCluster.patient })
        const leader = yield* cluster.leader
        const follower = cluster.nodes.find((node) => node !== leader) ?? leader
        const before = yield* write(leader.url, "before")
        const [saved, during] = yield* Effect.all([
          titan("snapshot", "save", file, "--endpoint", follower.url),
          write(leader.url, "during")
        ], { concurrency: 2 })
        assert.strictEqual(saved["endpoint"], follower.url)
        assert.isAtLeast(saved["index"] as number, highest(before))
        assert.strictEqual(statSync(file).mode & 0o777, 0o600)
        for (const node of cluster.nodes) yield* node.stop("SIGKILL")
        for (const node of cluster.nodes) rmSync(node.dataDir, { recursive: true })

        const peers = cluster.nodes.flatMap(({ id, url }) => ["--peer", `${id}=${url}`])
        const restore = ["snapshot", "restore", file, "--restored-at", new Date().toISOString(), ...peers]
        const restored = yield* Effect.forEach(
          cluster.nodes,
          ({ dataDir, id }) => titan(...restore, "--id", id, "--data-dir", dataDir),
          { concurrency: 2 }
        )
        const [clusterId, ...others] = restored.map((one) => one["clusterId"])
        assert.deepStrictEqual(others, [clusterId, clusterId])
        assert.notStrictEqual(clusterId, saved["clusterId"])

        for (const node of cluster.nodes) yield* node.start
        const { url } = yield* cluster.leader
        yield* caughtUp(cluster)
        // Writes during the save must exist up to the snapshot's index.
        const kept = [...before, ...during.filter(({ revision }) => revision <= (saved["index"] as number))]
        assert.deepStrictEqual(yield* list(url), inOrder(kept))
        const after = yield* write(url, "after")
        assert.isTrue(after.every(({ revision }) => revision > highest(during)))
        for (const node of cluster.nodes) {
          const newest = `${node.url}/v1/kv/after-0?consistency=stale&min-index=${highest(after)}`
          assert.strictEqual(
            yield* Effect.promise(() => fetch(newest).then((response) => response.text())),
            "value of after-0"
          )
        }
      })),
    180_000
  )
})
