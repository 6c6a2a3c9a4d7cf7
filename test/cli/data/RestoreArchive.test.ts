/** Tests `titan snapshot restore` and `status` with an archive in a directory. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { existsSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { command, type Entry } from "../../../src/domain/Entry.ts"
import * as ObjectNames from "../../../src/features/archive/formats/ObjectNames.ts"
import * as ArchiveDirectory from "../../../src/features/archive/places/ArchiveDirectory.ts"
import * as Origin from "../../../src/layers/storage/backups/Origin.ts"
import { indexAt } from "../../../src/layers/storage/backups/Succession.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import { flipped, snapshotAt, writer } from "../../features/archive/archivedObjects.ts"
import * as Titan from "../titan.ts"

const backup = join(import.meta.dirname, "../../fixtures/server-2/000000000000004-4.snapshot")

/** Returns the fixture's state as a snapshot at `index`. */
const storeAt = (index: number): Uint8Array => {
  const bytes = readFileSync(backup)
  return snapshotAt(index, bytes.subarray(20 + bytes.readUInt32BE(16), -10))
}

const opening = (index: number): Entry => ({
  index,
  term: 1,
  payload: command(NamedRequests.encodeOpening({ name: index < 7 ? "sql.shop" : "counter", level: 1 }))
})

/** Bases at 4 and 5. A database opens at 5 and 6, and a program's machine at 7. */
const prepare = Effect.gen(function*() {
  const directory = yield* Titan.directory
  const location = join(directory, "archive")
  const { base, log } = writer(ArchiveDirectory.make(location), "h", opening)
  const nowMs = Date.now()
  yield* base(4, nowMs - 3_600_000, storeAt(4))
  const newest = join(location, yield* base(5, nowMs - 3_000_000, storeAt(5)))
  yield* log(5, [nowMs - 3_000_000, nowMs - 1_800_000, nowMs])
  const restore = (id: string, ...args: ReadonlyArray<string>) => {
    const peers = ["--peer", "n1=http://127.0.0.1:1", "--peer", "n2=http://127.0.0.1:2"]
    return Titan.runHere(["snapshot", "restore", ...args, "--id", id, "--data-dir", join(directory, id), ...peers])
  }
  const damage = (): void => writeFileSync(newest, flipped(readFileSync(newest)))
  return { directory, location, restore, damage }
})

describe("an archive", () => {
  it.live("gives all servers the same cluster with the printed command, even from another base", () =>
    Effect.gen(function*() {
      const { damage, location, restore } = yield* prepare
      const first = yield* restore("n1", location, "--at", "10 minutes ago")
      const time = /--restored-at (\S+)/.exec(first.stdout)?.[1] ?? ""
      assert.include(first.stdout, `restore ${location}/h --at-revision 6 --restored-at ${time} --id n2`, first.stderr)
      assert.include(first.stdout, `history ${location}/h.`)
      assert.include(first.stdout, "For n1: titan serve --id n1")
      assert.match(first.stdout, /at revision 6, as of 20.*Z\..* --database shop --archive \S+archive\n.* replays/s)
      assert.include(first.stderr, "another time on each run")
      damage()
      const second = yield* restore("n2", `${location}/h`, "--at-revision", "6", "--restored-at", time, "--json")
      const { archive, clusterId, machines } = JSON.parse(second.stdout)
      assert.include(first.stdout, `new cluster ${clusterId},`)
      assert.deepStrictEqual([archive.revision, machines], [6, ["sql.shop"]])
      assert.include(second.stderr, ".snapshot is damaged")
    }))

  it.live("gives another history another cluster, and its location to the new servers", () =>
    Effect.gen(function*() {
      const { location, restore } = yield* prepare
      const flags = ["--at-revision", "6", "--restored-at", new Date().toISOString()]
      const { clusterId } = JSON.parse((yield* restore("n1", location, ...flags, "--json")).stdout)
      renameSync(join(location, "h"), join(location, "c.2"))
      const { stdout } = yield* restore("n2", join(location, "c.2/"), ...flags)
      assert.notInclude(stdout, clusterId)
      assert.include(stdout, `--archive ${location}\n`)
    }))

  it.live("begins above all histories, and its servers agree while these and their own grow", () =>
    Effect.gen(function*() {
      const { directory, location, restore } = yield* prepare
      renameSync(join(location, "h"), join(location, "c.1"))
      const now = new Date()
      const reach = (history: string, index: number) =>
        writer(ArchiveDirectory.make(location), history, opening).log(index, [now.getTime()])
      const run = Effect.fnUntraced(function*(...flags: ReadonlyArray<string>) {
        rmSync(join(directory, "n2"), { recursive: true, force: true })
        return yield* restore("n2", join(location, "c.1"), "--restored-at", now.toISOString(), ...flags)
      })
      const ahead = (Math.floor(indexAt(now.getTime()) / 1e9) + 3) * 1e9
      yield* reach("other", ahead + 1)
      const { clusterId, index, skipRevisions } = JSON.parse((yield* run("--json")).stdout)
      assert.strictEqual(index, ahead + 2e9)
      const origin = yield* Origin.read(join(directory, "n2"))
      assert.deepStrictEqual(origin, { version: 1, clusterId, history: "c.1", revision: 7 })

      yield* reach("other", ahead + 1e6)
      yield* reach(ObjectNames.history(clusterId, "1"), index + 5)
      const second = yield* run()
      assert.include(second.stdout, `new cluster ${clusterId},`)
      assert.include(second.stdout, ` --skip-revisions ${skipRevisions}\n`)
      assert.notInclude(second.stderr, "will refuse to start")
      assert.include((yield* run("--at-revision", "6")).stderr, `has reached revision ${index + 5}, so the new cluster`)

      yield* reach("later", index + 4e9)
      const pinned = yield* run("--skip-revisions", `${skipRevisions}`)
      assert.include(pinned.stdout, `new cluster ${clusterId},`)
      assert.include(pinned.stderr, `${location}/later has reached revision ${index + 4e9}`)
    }))

  it.live("is refused while a history hides another, until the operator follows the advice", () =>
    Effect.gen(function*() {
      const { location, restore } = yield* prepare
      yield* writer(ArchiveDirectory.make(join(location, "h")), "inner", opening).base(9, Date.now(), storeAt(9))
      for (
        const { stderr } of [yield* restore("n1", location), yield* Titan.runHere(["snapshot", "status", location])]
      ) {
        assert.include(stderr, `Move ${location}/h/inner into ${location},`)
      }
      renameSync(join(location, "h/inner"), join(location, "inner"))
      assert.include((yield* restore("n1", location)).stderr, "several clusters")
    }))

  it.live("warns if a cluster without a timeline may have taken over the history", () =>
    Effect.gen(function*() {
      const { location, restore } = yield* prepare
      renameSync(join(location, "h"), join(location, "c"))
      assert.notInclude((yield* restore("n1", location)).stderr, "empty disks")
      yield* writer(ArchiveDirectory.make(location), "c", opening).base(90, Date.now(), storeAt(90))
      assert.match((yield* restore("n2", location)).stderr, /empty disks.*--at-revision 7/)
    }))

  it.live("warns at the end of a history whose cluster may have gone on in a fork", () =>
    Effect.gen(function*() {
      const { location, restore } = yield* prepare
      const chosen = ObjectNames.ofFork("c.1", 1)
      const later = ObjectNames.ofFork("c.1", 2)
      renameSync(join(location, "h"), join(location, chosen))
      for (const history of ["c.1", later, ObjectNames.ofFork("c.2", 3)]) {
        yield* writer(ArchiveDirectory.make(location), history).base(9, Date.now(), storeAt(9))
      }
      const { code, stderr } = yield* restore("n1", join(location, chosen))
      assert.strictEqual(code, 0)
      assert.include(stderr, `later writes may be in ${location}/${later}. `)
      const first = yield* restore("n2", join(location, "c.1"))
      assert.include(first.stderr, `later writes may be in ${location}/${chosen} or ${location}/${later}. `)
    }))

  it.live("has a status with exit code 1 if the end of the latest history can't be restored", () =>
    Effect.gen(function*() {
      const { location } = yield* prepare
      const fails = Effect.fnUntraced(function*(path: string, message: RegExp) {
        const { code, stderr } = yield* Titan.runHere(["snapshot", "status", path])
        assert.match(stderr, message)
        assert.strictEqual(code, 1)
      })
      const archive = ArchiveDirectory.make(location)
      yield* writer(archive).log(10, [Date.now()])
      yield* fails(location, /h can't restore revisions 8 to 10, .* merg/)
      yield* writer(archive, "new").log(20, [Date.now() + 1000])
      yield* fails(location, /new can't restore anything, .* uploading/)
      yield* fails(join(location, "none"), /there is no backup file or archive at \S+none\./)
      yield* writer(archive, "new").base(19, Date.now(), storeAt(19))
      assert.strictEqual((yield* Titan.runHere(["snapshot", "status", location])).code, 0)
    }))

  it.live("leaves a snapshot that is no backup before its replay, in any version", () =>
    Effect.gen(function*() {
      const { directory, location, restore } = yield* prepare
      yield* restore("n1", location)
      const name = readdirSync(join(directory, "n1")).find((one) => one.endsWith(".snapshot")) ?? ""
      const { stderr } = yield* Titan.runHere(["snapshot", "status", join(directory, "n1", name)])
      assert.include(stderr, "is undamaged, but it is no backup yet")
    }))

  it.live("needs the user's program if its log opens another state machine", () =>
    Effect.gen(function*() {
      const { location, restore } = yield* prepare
      assert.include((yield* restore("n1", location)).stdout, "Start your program as server n1")
    }))

  it.live("has a status whose times work as --at, and exit code 1 after damage", () =>
    Effect.gen(function*() {
      const { damage, location, restore } = yield* prepare
      const { code, stdout } = yield* Titan.runHere(["snapshot", "status", location, "--json"])
      const [{ from, to }] = JSON.parse(stdout).histories[0].periods
      assert.strictEqual(code, 0)
      assert.include((yield* restore("n1", location, "--at", from)).stdout, `at revision 4, as of ${from}`)
      assert.include((yield* restore("n2", location, "--at", to)).stdout, `at revision 7, as of ${to}`)
      damage()
      const after = yield* Titan.runHere(["snapshot", "status", location])
      assert.strictEqual(after.code, 1)
      assert.match(after.stdout, /\(revisions 4 to 7\)\ndamaged .*000005-\d+\.snapshot is damaged/)
    }))

  it.live("is told from other locations, and a refused restore creates nothing", () =>
    Effect.gen(function*() {
      const { directory, location, restore } = yield* prepare
      const cases = [
        [[backup, "--at-revision", "4"], 2, "--at-revision needs an archive"],
        [[join(backup, "..")], 1, "is the data directory of a server"],
        [[join(directory, "none"), "--at", "1s ago"], 1, "contains no archive"],
        [["s3://key:secret@bucket/prefix"], 2, "contains credentials"],
        [[location, "--at", "2 days ago"], 1, "(revisions 4 to 7)"]
      ] as const
      for (const [args, exitCode, text] of cases) {
        const { code, stderr } = yield* restore("n1", ...args)
        assert.include(stderr, text)
        assert.notInclude(stderr, "secret@")
        assert.strictEqual(code, exitCode)
      }
      assert.isFalse(existsSync(join(directory, "n1")))
    }))
})
