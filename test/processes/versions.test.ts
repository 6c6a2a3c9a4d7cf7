/**
 * Runs this program together with a later one that has another peer protocol.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, readFileSync, symlinkSync, writeFileSync } from "node:fs"
import { join, resolve } from "node:path"
import * as PeerRpc from "../../src/layers/peer/connections/PeerRpc.ts"
import * as Titan from "../cli/titan.ts"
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
