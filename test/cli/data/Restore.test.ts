/** Tests `titan snapshot restore` for several servers, with real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Titan from "../titan.ts"

const backup = join(import.meta.dirname, "../../fixtures/server-2/000000000000004-4.snapshot")

const machinesBackup = join(import.meta.dirname, "../../fixtures/machines-1/004013741441031-122489668.snapshot")

describe("a backup with state machines of a program", () => {
  it.live("is for this program, because titan serve can't read it", () =>
    Effect.scoped(Effect.gen(function*() {
      const flags = ["--id", "n1", "--data-dir", join(yield* Titan.directory, "n1"), "--peer", "n1=http://127.0.0.1:1"]
      const { stdout } = yield* Titan.runHere(["snapshot", "restore", machinesBackup, ...flags])
      assert.include(stdout, "Start your program as server n1")
      assert.notInclude(stdout, "titan serve")
    })))
})

describe("servers that were restored with different times", () => {
  it.live(
    "form no cluster, and log both times and what to do; the printed commands prevent it",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const port = yield* Titan.freePorts(2)
        const directory = yield* Titan.directory
        const peers = [1, 2].flatMap((n) => ["--peer", `n${n}=http://127.0.0.1:${port + n - 1}`])
        const time = (agoMs: number) => new Date(Date.now() - agoMs).toISOString().replace(/\.\d+Z/, "Z")
        const one = time(0)
        const other = time(60_000)
        const flagsOf = (id: string) => ["--id", id, "--data-dir", join(directory, id), ...peers]
        const restore = (id: string, time: string) =>
          Titan.runHere(["snapshot", "restore", backup, "--restored-at", time, ...flagsOf(id)])
        const restored = yield* restore("n1", one)
        assert.include(
          restored.stdout,
          `titan snapshot restore ${backup} --restored-at ${one} --id n2 --data-dir DIR ${peers.join(" ")}`
        )
        yield* restore("n2", other)
        const [n1] = yield* Effect.forEach(["n1", "n2"], (id) => Titan.start(["serve", ...flagsOf(id)]))
        const log = yield* n1?.printed(/was restored with --restored-at/) ?? Effect.succeed("")
        const line = log.split("\n").find((text) => text.includes("was restored with"))
        for (const text of [`--restored-at ${one}`, `--restored-at ${other}`, "restore each of them again"]) {
          assert.include(line, text)
        }
      })),
    { tags: "slow" }
  )
})
