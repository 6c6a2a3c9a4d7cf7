/**
 * Tests of the faulty disk, which fails on command and loses data that was not synced. The chaos
 * harness and the tests of failing disks rely on it.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import { join } from "node:path"
import * as Protocol from "../../src/features/KeyValueProtocol.ts"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import type { Step } from "./diskScript.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { type Faults, faultyDisk, losePower, setFaults } from "./powerLoss.ts"
import { bytes, temporaryDirectory } from "./withCluster.ts"

const source = (path: string): string => Fs.readFileSync(join(import.meta.dirname, "../../src", path), "utf8")

/**
 * Runs the steps in a process that is killed after the last one. Returns the result of each call.
 */
const runScript = (root: string, steps: ReadonlyArray<Step>, faults: Faults = {}) =>
  Effect.callback<ReadonlyArray<string>>((resume) => {
    const control = join(root, "control")
    setFaults(control, faults)
    const { env, nodeOptions } = faultyDisk(control)
    const script = join(import.meta.dirname, "diskScript.ts")
    const child = spawn(
      process.execPath,
      [...nodeOptions, script, JSON.stringify(steps), "--data-dir", join(root, "data")],
      { env: { ...process.env, ...env }, stdio: ["ignore", "pipe", "inherit"] }
    )
    let said = ""
    child.stdout.setEncoding("utf8").on("data", (text: string) => {
      said += text
      if (said.endsWith("end\n")) child.kill("SIGKILL")
    })
    child.once(
      "close",
      () => resume(Effect.succeed(said.split("\n").slice(0, -2).map((line) => line.split(": ")[1] ?? "")))
    )
  })

/** Returns every file below a directory with its text. */
const filesOf = (directory: string): Record<string, string> =>
  Object.fromEntries(
    Fs.readdirSync(directory, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile()).map(
      (entry) => {
        const path = join(entry.parentPath, entry.name)
        return [path.slice(directory.length + 1), Fs.readFileSync(path, "utf8")] as const
      }
    ).toSorted(([a], [b]) => a < b ? -1 : 1)
  )

const begin: ReadonlyArray<Step> = [["mkdir", "."], ["syncDirectory", ".."]]
/** Steps that create a durable file with this text. */
const durable = (name: string, text: string): ReadonlyArray<Step> => [
  ["create", name],
  ["writeDurable", name, 0, text],
  ["syncDirectory", "."]
]

/** Returns the files that remain after the steps and a power loss without a seed. */
const left = (steps: ReadonlyArray<Step>) =>
  Effect.scoped(Effect.gen(function*() {
    const root = yield* temporaryDirectory
    const said = yield* runScript(root, [...begin, ...steps])
    assert.notInclude(said.join(), "E")
    losePower(join(root, "control"))
    return filesOf(join(root, "data"))
  }))

describe("a power loss after kill -9", () => {
  it("covers every call with which the file layer changes the disk", () => {
    const used = ["layers/storage/wal/File.ts", "layers/storage/wal/DirectoryLock.ts"].flatMap((path) =>
      [...source(path).matchAll(/\bFs\.([a-z]\w*)\(/g)].map((match) => match[1] ?? "")
    )
    const watched = [
      "open",
      "close",
      "write",
      "writev",
      "read",
      "fsync",
      "fdatasync",
      "ftruncate",
      "rename",
      "unlink",
      "mkdir"
    ]
    const readOnly = [
      "fstat",
      "fstatSync",
      "stat",
      "statSync",
      "statfs",
      "statfsSync",
      "readdir",
      "realpath",
      "readlink",
      "existsSync"
    ]
    // Only `titan recover` calls rmdir, before it creates its own directory. `fsyncSync` gets no
    // file: it tests a permission.
    assert.deepStrictEqual(new Set(used), new Set([...watched, ...readOnly, "rmdir", "fsyncSync"]))
  })

  it.live("undoes writes that were not synced, and keeps those that were", () =>
    Effect.gen(function*() {
      const before = durable("a", "durable")
      assert.deepStrictEqual(yield* left([...before, ["write", "a", 0, "gone"], ["write", "a", 7, " and longer"]]), {
        a: "durable"
      })
      assert.deepStrictEqual(yield* left([...before, ["write", "a", 0, "kept"], ["sync", "a"]]), { a: "keptble" })
      assert.deepStrictEqual(yield* left([...before, ["writeDurable", "a", 0, "kept"]]), { a: "keptble" })
    }), 60_000)

  it.live("keeps a durable write that overlaps an earlier one that was not synced", () =>
    Effect.gen(function*() {
      const steps: ReadonlyArray<Step> = [...durable("a", "0123456789"), ["write", "a", 2, "xxxxxx"]]
      assert.deepStrictEqual(yield* left([...steps, ["writeDurable", "a", 4, "DD"]]), { a: "0123DD6789" })
      assert.deepStrictEqual(yield* left([...steps, ["write", "a", 10, "++"], ["writeDurable", "a", 12, "D"]]), {
        a: "0123456789\0\0D"
      })
    }), 60_000)

  it.live("undoes creations, renames and deletions if their directory was not synced", () =>
    Effect.gen(function*() {
      const before = [...durable("a", "A"), ...durable("b", "B")]
      const steps: ReadonlyArray<Step> = [
        ...before,
        ["create", "c"],
        ["writeDurable", "c", 0, "C"],
        ["rename", "a", "b"],
        ["rename", "c", "a"],
        ["truncate", "b"],
        ["unlink", "b"]
      ]
      assert.deepStrictEqual(yield* left(steps), { a: "A", b: "B" })
      assert.deepStrictEqual(yield* left([...steps, ["syncDirectory", "."]]), { a: "C" })
      assert.deepStrictEqual(yield* left([...before, ["unlink", "a"], ["create", "a"], ["write", "a", 0, "new"]]), {
        a: "A",
        b: "B"
      })
    }), 60_000)

  it.live(
    "undoes writes that an earlier process did not sync, and keeps those that a later process synced",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        yield* runScript(root, [
          ...begin,
          ...durable("a", "A"),
          ...durable("b", "B"),
          ["write", "a", 0, "x"],
          ["write", "b", 0, "x"]
        ])
        yield* runScript(root, [["write", "a", 1, "y"], ["sync", "b"]])
        assert.deepStrictEqual(losePower(join(root, "control")), { writes: 2, names: 0 })
        assert.deepStrictEqual(filesOf(join(root, "data")), { a: "A", b: "x" })
        assert.deepStrictEqual(losePower(join(root, "control")), { writes: 0, names: 0 })
      })),
    60_000
  )

  it.live(
    "undoes writes of a failed sync even if a later sync succeeds",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        yield* runScript(root, [...begin, ...durable("a", "AAAA")])
        const failed = yield* runScript(root, [["writeDurable", "a", 0, "x"], ["write", "a", 1, "y"], ["sync", "a"]], {
          failSync: true
        })
        assert.deepStrictEqual(failed, ["EIO", "1", "EIO"])
        yield* runScript(root, [["write", "a", 2, "z"], ["sync", "a"]])
        losePower(join(root, "control"))
        assert.deepStrictEqual(filesOf(join(root, "data")), { a: "AAzA" })
      })),
    60_000
  )

  it.live(
    "keeps names once their directory was synced, even after a failed sync",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        yield* runScript(root, [...begin, ...durable("a", "A"), ...durable("b", "B")])
        yield* runScript(root, [["unlink", "a"], ["syncDirectory", "."]], { failSync: true })
        yield* runScript(root, [["syncDirectory", "."], ["unlink", "b"]])
        assert.deepStrictEqual(losePower(join(root, "control")), { writes: 0, names: 1 })
        assert.deepStrictEqual(filesOf(join(root, "data")), { b: "B" })
      })),
    60_000
  )

  it.live(
    "with a seed leaves every state that a disk may hold, and no other",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        const names = Array.from({ length: 150 }, (_, i) => `a${i}`)
        const steps = names.flatMap((name): ReadonlyArray<Step> => [
          ["create", name],
          ["writeDurable", name, 0, "0", 1024],
          ["syncDirectory", "."],
          ["write", name, 0, "1", 1024],
          ["write", name, 0, "2", 1024],
          ["unlink", name]
        ])
        const syncs = ([kind]: Step) => kind === "syncDirectory"
        const deletes = ([kind]: Step) => kind === "unlink"
        // No directory is synced after a deletion.
        yield* runScript(root, [
          ...begin,
          ...steps.filter((step) => !syncs(step) && !deletes(step)),
          ["syncDirectory", "."],
          ...steps.filter(deletes)
        ])
        losePower(join(root, "control"), { seed: 7 })
        const found = filesOf(join(root, "data"))
        const seen = new Set(names.map((name) => found[name]?.replaceAll(/(.)\1{511}/g, "$1") ?? "none"))
        assert.deepStrictEqual([...seen].toSorted(), ["00", "01", "10", "11", "12", "21", "22", "none"])
      })),
    120_000
  )
})

describe("a disk with injected faults", () => {
  it.live(
    "writes only into existing space when it is full, and creates nothing",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const root = yield* temporaryDirectory
        yield* runScript(root, [...begin, ...durable("a", "0123456789")])
        const steps: ReadonlyArray<Step> = [
          ["create", "b"],
          ["mkdir", "c"],
          ["write", "a", 8, "4444"],
          ["write", "a", 10, "4444"]
        ]
        assert.deepStrictEqual(yield* runScript(root, steps, { full: true }), ["ENOSPC", "ENOSPC", "2", "ENOSPC"])
        assert.deepStrictEqual(yield* runScript(root, steps, { shortWrites: true }), ["ok", "ok", "2", "2"])
      })),
    60_000
  )
})

const put = (cluster: LocalCluster.LocalCluster, key: string) =>
  Effect.gen(function*() {
    const store = Protocol.wire.on(yield* RaftClient)
    return yield* store.propose({ _tag: "Put", key, value: bytes(key) })
  }).pipe(Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 20_000 })))

const isThere = (cluster: LocalCluster.LocalCluster, key: string) =>
  Effect.gen(function*() {
    const store = Protocol.wire.on(yield* RaftClient)
    return (yield* store.read({ _tag: "Get", key }))._tag === "Found"
  }).pipe(Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 20_000 })))

/**
 * Returns whether a single server still has its acknowledged writes after a power loss and a
 * restart.
 */
const keepsAcknowledged = (more: ReadonlyArray<string>) =>
  Effect.scoped(Effect.gen(function*() {
    const root = yield* temporaryDirectory
    const control = join(root, "control")
    const { env, nodeOptions } = faultyDisk(control)
    setFaults(control, {})
    const imports = more.flatMap((name) => ["--import", join(import.meta.dirname, name)])
    const cluster = yield* LocalCluster.make({
      size: 1,
      root,
      nodeOptions: [...nodeOptions, ...imports],
      envOf: () => env
    })
    const [node] = cluster.nodes
    if (node === undefined) return assert.fail("one node")
    yield* put(cluster, "first")
    yield* node.stop("SIGKILL")
    // Killing the process alone loses nothing, because the page cache has all data.
    yield* node.start
    assert.isTrue(yield* isThere(cluster, "first"))
    yield* put(cluster, "second")
    yield* node.stop("SIGKILL")
    losePower(control)
    yield* node.start
    return (yield* isThere(cluster, "first")) && (yield* isThere(cluster, "second"))
  }))

describe("a server that loses power", () => {
  it.live("keeps every acknowledged write", () =>
    Effect.gen(function*() {
      assert.isTrue(yield* keepsAcknowledged([]))
    }), 60_000)

  it.live("would lose an acknowledged write if it did not sync", () =>
    Effect.gen(function*() {
      assert.isFalse(yield* keepsAcknowledged(["withoutSync.ts"]))
    }), 60_000)
})
