/** Tests `titan snapshot restore` for several servers, with real processes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { termAt } from "../../../src/domain/Numbering.ts"
import { indexAt } from "../../../src/layers/storage/backups/Succession.ts"
import * as RestoredId from "../../../src/layers/wire/RestoredId.ts"
import * as Backups from "../../layers/backups.ts"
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

describe("a backup of a cluster that was just restored", () => {
  const hourMs = 3_600_000

  /** Saves a backup of a cluster that was restored `agoMs` ago. `restore` counts from then. */
  const prepare = Effect.fnUntraced(function*(agoMs: number) {
    const directory = yield* Titan.directory
    const beganMs = 1000 * Math.floor((Date.now() - agoMs) / 1000)
    const began = indexAt(beganMs)
    const file = join(directory, "titan.snapshot")
    const clusterId = RestoredId.make(beganMs, "0123456789abcdef")
    const last = { term: termAt(beganMs), index: began + 7 }
    writeFileSync(file, yield* Backups.bytesOf({ ...Backups.some, clusterId, last }))
    const peers = ["--peer", "n1=http://127.0.0.1:7101", "--peer", "n2=http://127.0.0.1:7102"]
    const restore = (name: string, afterMs: number, ...flags: ReadonlyArray<string>) => {
      const place = ["--id", "n1", "--data-dir", join(directory, name), ...peers]
      const time = new Date(beganMs + afterMs).toISOString()
      return Titan.runHere(["snapshot", "restore", file, "--restored-at", time, ...place, ...flags])
    }
    return { began, beganMs, directory, restore }
  })

  it.live("gives higher revisions at each restore, and the same ones to all servers of a restore", () =>
    Effect.scoped(Effect.gen(function*() {
      const { began, beganMs, restore } = yield* prepare(hourMs)
      const first = JSON.parse((yield* restore("a", 1000, "--json")).stdout)
      assert.deepInclude(first, { index: began + 3_000_032_768, skipRevisions: 3_000_032_761 })
      const second = yield* restore("b", 2000)
      assert.include(second.stdout, `a revision above ${began + 3_000_065_536}.`)
      assert.include(second.stdout, " --skip-revisions 3000065529\n")
      assert.include(second.stderr, `ahead of the clock until ${RestoredId.timeText(beganMs + 22_889_000)}.`)
      const pinned = yield* restore("c", 1000, "--json", "--skip-revisions", "3000032761")
      assert.deepInclude(JSON.parse(pinned.stdout), { clusterId: first.clusterId, index: first.index })
    })))

  it.live("passes a given number of revisions on to the other servers, even the usual one", () =>
    Effect.scoped(Effect.gen(function*() {
      const { restore } = yield* prepare(hourMs)
      const { stdout } = yield* restore("a", 1000, "--skip-revisions", "1000000000")
      assert.match(stdout, /--id n2 .* --skip-revisions 1000000000\n/)
    })))

  it.live("warns of a time in the future, but not of a clock that is some seconds behind", () =>
    Effect.scoped(Effect.gen(function*() {
      const { restore } = yield* prepare(24 * hourMs)
      assert.include((yield* restore("a", 32 * hourMs)).stderr, "are ahead of the clock until")
      assert.strictEqual((yield* restore("b", 24 * hourMs + 30_000)).stderr, "")
    })))

  it.live("is refused at a time before that restore, until the operator gives the latest revision", () =>
    Effect.scoped(Effect.gen(function*() {
      const { began, directory, restore } = yield* prepare(0)
      const refused = yield* restore("a", -10 * hourMs)
      assert.match(refused.stderr, /is before the beginning of cluster restored-.* pass --above-revision/)
      assert.deepStrictEqual([refused.code, existsSync(join(directory, "a"))], [2, false])
      const { stdout } = yield* restore("a", -10 * hourMs, "--above-revision", `${began + 500}`, "--json")
      assert.strictEqual(JSON.parse(stdout).index, began + 1_000_000_500)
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
