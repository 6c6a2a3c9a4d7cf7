/** Tests commands on backups and data directories that need no server. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import { once } from "node:events"
import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs"
import { createServer } from "node:http"
import type { AddressInfo } from "node:net"
import { join, resolve } from "node:path"
import { gzipSync, zstdCompressSync } from "node:zlib"
import { passTimeUntil } from "../../layers/passTime.ts"
import * as Titan from "../titan.ts"

const written = resolve(import.meta.dirname, "../../fixtures/server-2")
const backup = join(written, "000000000000004-4.snapshot")

const parsed = (text: string): Record<string, unknown> => JSON.parse(text)

describe("titan snapshot", () => {
  it.live(
    "describes a backup, names the position of damage, and saves nothing without a server",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = yield* Titan.directory
        const damaged = join(directory, "damaged - 1.snapshot")
        const bytes = readFileSync(backup)
        bytes[bytes.length - 20] = 1
        writeFileSync(damaged, bytes)
        const port = yield* Titan.freePorts(1)
        const into = join(directory, "n1")
        const restore = ["snapshot", "restore", damaged, "--id", "n1", "--data-dir", into, "--json", "--peer"]
        const [text, json, refused, save, usage] = yield* Effect.all([
          Titan.runHere(["snapshot", "status", backup]),
          Titan.runHere(["snapshot", "status", backup, "--json"]),
          Titan.runHere([...restore, "n1=http://127.0.0.1:7101"]),
          Titan.runHere(["snapshot", "save", join(directory, "new"), "--endpoint", `http://127.0.0.1:${port}`]),
          Titan.runHere([...restore, "n2=http://127.0.0.1:7101"])
        ], { concurrency: 2 })
        assert.match(text.stdout, /^index +4\nterm +4\nvoters +n1, n2\nlearners +n3\nkeys +1\nrevision +2$/m)
        assert.deepInclude(parsed(json.stdout), { clusterId: "golden", index: 4, keys: 1, sessions: 1, checksum: "ok" })
        assert.strictEqual(refused.code, 1)
        assert.deepInclude(parsed(refused.stderr), { _tag: "StorageError", exitCode: 1 })
        assert.match(refused.stderr, /damaged - 1\.snapshot is damaged at byte \d+/)
        assert.strictEqual(save.code, 4)
        assert.include(save.stderr, "no server sent a complete backup")
        assert.strictEqual(usage.code, 2)
        assert.include(usage.stderr, "n1 itself is missing")
        assert.deepStrictEqual(readdirSync(directory), ["damaged - 1.snapshot"])
      })),
    60_000
  )
})

describe("titan snapshot save --timeout-ms", () => {
  it.effect("waits for a leader for longer than the default", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      // The pauses between these attempts add up to more than 10 seconds.
      let refusals = 45
      const server = createServer((_, response) => {
        if (refusals-- > 0) response.writeHead(503).end(`{"_tag":"NoLeader"}`)
        else response.end(readFileSync(backup))
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
      yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
      const endpoint = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
      const args = ["snapshot", "save", join(directory, "new"), "--endpoint", endpoint, "--timeout-ms", "100000000"]
      const { code, stderr } = yield* passTimeUntil(Titan.runHere(args))
      assert.strictEqual(code, 0, stderr)
    }))
})

describe("titan snapshot restore --restored-at", () => {
  it.live("refuses the time of another restore, such as one from an old command", () =>
    Effect.scoped(Effect.gen(function*() {
      const into = join(yield* Titan.directory, "n1")
      const flags = ["--id", "n1", "--peer", "n1=http://127.0.0.1:7101", "--data-dir", into]
      for (const days of [-2, 2]) {
        const time = new Date(Date.now() + days * 86_400_000).toISOString()
        const refused = yield* Titan.runHere(["snapshot", "restore", backup, ...flags, "--restored-at", time])
        assert.strictEqual(refused.code, 2)
        assert.include(refused.stderr, `--restored-at ${time}: expected the present time`)
      }
      assert.isFalse(existsSync(into))
    })))

  it.live("is required to restore several servers from a file", () =>
    Effect.scoped(Effect.gen(function*() {
      const directory = yield* Titan.directory
      const peers = ["--peer", "n1=http://127.0.0.1:7101", "--peer", "n2=http://127.0.0.1:7102"]
      const restore = (name: string, ...flags: ReadonlyArray<string>) =>
        Titan.runHere(["snapshot", "restore", backup, "--id", "n1", "--data-dir", join(directory, name), ...flags])
      assert.strictEqual((yield* restore("a", ...peers, "--skip-revisions", "5000000000")).code, 2)
      const without = yield* restore("a", ...peers)
      assert.deepStrictEqual([without.code, existsSync(join(directory, "a"))], [2, false])
      const time = /--restored-at is missing.* --restored-at (\S+)/.exec(without.stderr)?.[1]
      assert.deepInclude(yield* restore("b", ...peers, "--restored-at", time ?? ""), { code: 0, stderr: "" })
      assert.deepInclude(yield* restore("c", ...peers.slice(0, 2)), { code: 0, stderr: "" })
    })), { tags: "slow" })
})

describe("titan snapshot save -", () => {
  it.live("says that nothing was written to standard output, without a server", () =>
    Effect.gen(function*() {
      const endpoint = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
      const { code, stderr } = yield* Titan.run(["snapshot", "save", "-", "--endpoint", endpoint])
      assert.strictEqual(code, 4)
      assert.include(stderr, "nothing was written to standard output: ")
    }))
})

describe("a file that is not a backup", () => {
  const bytes = readFileSync(backup)
  const page = `{"_tag":"Unauthenticated","message":"a token is needed","outcome":"not-applied"}`
  const files: ReadonlyArray<readonly [what: string, bytes: Uint8Array, message: string]> = [
    ["gzip", gzipSync(bytes), "it is compressed with gzip. Decompress it first, with gunzip"],
    ["zip", Buffer.from("PK\u0003\u0004and so on"), "it is compressed with zip. Decompress it first, with unzip"],
    ["zstd", zstdCompressSync(bytes), "it is compressed with zstd. Decompress it first, with unzstd"],
    ["base64", Buffer.from(bytes.toString("base64")), "it is encoded in base64. Decode it first, with base64 -d"],
    ["nothing", Buffer.alloc(0), "it is empty. Use another file"],
    [
      "an error",
      Buffer.from(page),
      "it contains an error from a server, Unauthenticated: a token is needed. Save"
    ],
    ["a page", Buffer.from("<html>\n<h1>Bad Gateway</h1>"), `it contains a page from a server, "<html>`]
  ]
  for (const [what, given, message] of files) {
    it.live(`is recognized as ${what}, and the error says what to do`, () =>
      Effect.gen(function*() {
        const directory = yield* Titan.directory
        const file = join(directory, "backup")
        writeFileSync(file, given)
        const into = ["--id", "n1", "--peer", "n1=http://127.0.0.1:7101", "--data-dir", join(directory, "n1")]
        for (const command of [["status", file], ["restore", file, ...into]]) {
          const { code, stderr } = yield* Titan.runHere(["snapshot", ...command])
          assert.strictEqual(code, 1)
          assert.include(stderr, `${file} is not a backup: ${message}`)
        }
        assert.deepStrictEqual(readdirSync(directory), ["backup"])
      }))
  }

  it(
    "is also recognized on standard input, from which a valid backup is still read completely",
    { tags: "slow" },
    () => {
      const status = (input: Uint8Array) =>
        spawnSync(process.execPath, [Titan.mainPath, "snapshot", "status", "-"], { input, encoding: "utf8" })
      assert.match(status(bytes).stdout, /^checksum +ok$/m)
      assert.include(status(gzipSync(bytes)).stderr, "standard input is not a backup: it is compressed with gzip")
      assert.include(status(Buffer.alloc(0)).stderr, "standard input is not a backup: it is empty")
      assert.include(status(bytes.subarray(0, -1)).stderr, "standard input is damaged at byte")
    }
  )
})

describe("titan inspect", () => {
  it.live(
    "shows the entries, votes and snapshots of a directory, and exits with 1 if something is damaged",
    () =>
      Effect.scoped(Effect.gen(function*() {
        const directory = yield* Titan.directory
        cpSync(written, directory, { recursive: true })
        const name = readdirSync(directory).find((one) => one.endsWith(".wal")) ?? ""
        const [text, json, meta, snapshots] = yield* Effect.all([
          Titan.runHere(["inspect", "log", written]),
          Titan.runHere(["inspect", "log", written, "--json", "--from", "4", "--limit", "1"]),
          Titan.runHere(["inspect", "meta", written, "--json"]),
          Titan.runHere(["inspect", "snapshot", written, "--json"])
        ], { concurrency: 2 })
        assert.match(text.stdout, /^2 +2 +Command +\d+ +put "plain" "value"$/m)
        assert.match(text.stdout, /^6 +6 +Command +\d+ +delete "gone" if revision 3$/m)
        const command = { _tag: "Put", key: "umlaut ü", value: "AP8=", ifRevision: 0 }
        assert.deepInclude(parsed(json.stdout), {
          entries: [{ index: 4, term: 4, kind: "SessionCommand", bytes: 85, command, session: 3, sequence: 2 }],
          next: 5,
          damage: []
        })
        assert.deepInclude(parsed(meta.stdout), { disks: { n2: "0123456789abcdef".repeat(2) }, damage: [] })
        assert.include(snapshots.stdout, `"keys":1`)

        const path = join(directory, name)
        const bytes = readFileSync(path)
        bytes.writeUInt8(bytes.readUInt8(4100) ^ 1, 4100)
        writeFileSync(path, bytes)
        const damaged = yield* Titan.runHere(["inspect", "log", directory])
        assert.strictEqual(damaged.code, 1)
        assert.include(damaged.stdout, `DAMAGED: ${name} at byte 4096: `)
        assert.match(damaged.stdout, /delete "gone"/)
        assert.deepStrictEqual(readFileSync(path), bytes)

        const ofFile = yield* Titan.runHere(["inspect", "snapshot", backup])
        assert.strictEqual(ofFile.code, 2)
        assert.include(ofFile.stderr, "to read a single snapshot, use titan snapshot status")
      })),
    60_000
  )
})
