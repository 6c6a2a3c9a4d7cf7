/**
 * Tests of this program together with other versions: a later one with another peer protocol, and
 * the first release, which numbers the log of a new cluster from 1.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import * as PeerRpc from "../../src/layers/peer/connections/PeerRpc.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, current as thisVersion, withoutLevels } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const current = PeerRpc.protocolVersion
const project = resolve(import.meta.dirname, "../..")

/** Copies this program with the next peer protocol, and returns the path of the copy. */
const laterProgram = (root: string): string => {
  // The bundles have no constant to replace, so the copy runs from source.
  for (const name of ["src", "package.json"]) cpSync(join(project, name), join(root, name), { recursive: true })
  symlinkSync(join(project, "node_modules"), join(root, "node_modules"))
  const path = join(root, "src/layers/peer/connections/PeerRpc.ts")
  const source = readFileSync(path, "utf8")
  const changed = source.replace(`protocolVersion = ${current}\n`, `protocolVersion = ${current + 1}\n`)
  assert.notStrictEqual(changed, source)
  writeFileSync(path, changed)
  return join(root, "src/main.ts")
}

describe("servers with two versions of the peer protocol", () => {
  it.live("refuse each other, and both log the two versions", () =>
    Effect.scoped(Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const port = yield* Titan.freePorts(2)
      const peers = ["n1", "n2"].flatMap((id, i) => ["--peer", `${id}=http://127.0.0.1:${port + i}`])
      const serve = (id: string, program?: string) =>
        Titan.start(
          ["serve", "--id", id, "--data-dir", join(root, id), ...peers],
          program === undefined ? {} : { program }
        )
      const n1 = yield* serve("n1")
      const n2 = yield* serve("n2", laterProgram(root))
      const old = `n1 speaks peer protocol ${current} and "n2" speaks ${current + 1}`
      const later = `n2 speaks peer protocol ${current + 1} and "n1" speaks ${current}`
      for (const server of [n1, n2]) {
        for (const words of [old, later]) yield* server.printed(new RegExp(words.replaceAll("\"", "\\\\?\"")))
      }
    })), { tags: "long/upgrades", timeout: 60_000 })
})

describeWith(["the git history", "Node 24"], "servers that number a new cluster from the clock and from 1", () => {
  it.live(
    "form one cluster, and lose nothing when its first leader is killed",
    () =>
      Effect.scoped(Effect.gen(function*() {
        yield* build(withoutLevels)
        const cluster = yield* VersionedCluster.make([withoutLevels, thisVersion, withoutLevels])
        const { urls } = cluster
        const titan = (...args: ReadonlyArray<string>) =>
          Titan.runHere([...args, "--timeout-ms", "30000", ...urls.flatMap((url) => ["--endpoint", url])])
        const put = Effect.fnUntraced(function*(key: string) {
          const { code, stderr, stdout } = yield* titan("put", key, key, "--json")
          assert.strictEqual(code, 0, stderr)
          return (JSON.parse(stdout) as { revision: number }).revision
        })
        const first = yield* put("a")
        yield* cluster.stop(yield* cluster.leader, "SIGKILL")
        assert.isAbove(yield* put("b"), first)
        const endpoints = urls.flatMap((url) => ["--endpoint", url])
        for (const key of ["a", "b"]) {
          assert.deepInclude(yield* Titan.run(["get", key, ...endpoints]), { code: 0, stdout: key })
        }
      })),
    { tags: "long/upgrades", timeout: 120_000 }
  )
})
