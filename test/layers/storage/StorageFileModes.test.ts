/** Tests the permissions of a server's files. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { spawn } from "node:child_process"
import * as Fs from "node:fs"
import * as Path from "node:path"
import { pathToFileURL } from "node:url"
import * as StorageFile from "../../../src/layers/storage/StorageFile.ts"
import { idOf, save } from "../../contracts/sentSnapshots.ts"
import { entriesOf, session, writeOf } from "../../contracts/storage.ts"
import { isStrain } from "../../processes/Strain.ts"
import { withLog } from "../peerNode.ts"
import { temporaryDirectory } from "../storageDirectory.ts"

const layerOf = (directory: string) =>
  StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })

const modeOf = (path: string): string => (Fs.statSync(path).mode & 0o777).toString(8)

/** Creates a directory with every kind of permanent file. */
const used = (directory: string) =>
  session(layerOf(directory), (storage) =>
    Effect.gen(function*() {
      yield* storage.persist(writeOf(entriesOf(1, 1, 9)))
      yield* storage.rememberDisks({ isAdmitted: true, disks: new Map([["n2", "2".repeat(32)]]) })
      yield* save(storage, idOf(1, 3), "three")
    }))

describe("the data of a server", () => {
  it.live("is accessible only to its own user: files 0600, directories 0700, including created parents", () =>
    Effect.gen(function*() {
      const parent = Path.join(yield* temporaryDirectory, "parent")
      const directory = Path.join(parent, "data")
      yield* used(directory)
      const kinds = Fs.readdirSync(directory).map((name) => name.replace(/^[\d-]+/, "")).toSorted()
      assert.includeMembers(kinds, ["disks", ".snapshot", ".wal"])
      for (const name of Fs.readdirSync(directory)) assert.strictEqual(modeOf(Path.join(directory, name)), "600", name)
      assert.deepStrictEqual([modeOf(directory), modeOf(parent)], ["700", "700"])
    }))

  it.live("causes a warning with a remedy if other users can access it, and only then", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const directory = Path.join(yield* temporaryDirectory, "data")
        const warnings = Effect.map(
          Queue.clear(lines),
          (all) => all.filter(({ level, text }) => level === "Warn" && !isStrain(text)).map(({ text }) => text)
        )
        yield* used(directory)
        assert.deepStrictEqual(yield* warnings, [])
        Fs.chmodSync(directory, 0o750)
        yield* used(directory)
        assert.deepStrictEqual(yield* warnings, [
          `other users can access the data directory (mode 0750): chmod -R go= ${directory}`
        ])
      })
    ))
})

/** The user id to which root switches, because no file mode restricts root. */
const nobody = 65534
const isRoot = process.getuid?.() === 0

/** Opens the directory in a process of a user other than root, and returns its output. */
const opened = (directory: string): Effect.Effect<string> => {
  const source = pathToFileURL(Path.resolve("src/layers/storage/StorageFile.ts")).href
  const program = `
    import * as Effect from "effect/Effect"
    import * as Layer from "effect/Layer"
    import { unknown } from ${JSON.stringify(pathToFileURL(Path.resolve("src/domain/Configuration.ts")).href)}
    import { Storage } from ${JSON.stringify(pathToFileURL(Path.resolve("src/services/Storage.ts")).href)}
    const StorageFile = await import(${JSON.stringify(source)})
    if (${isRoot}) process.setgroups([]), process.setgid(${nobody}), process.setuid(${nobody})
    const layer = StorageFile.layer({ directory: ${
      JSON.stringify(directory)
    }, clusterId: "c1", nodeId: "n1", segmentBytes: 5120 })
    const recovered = Effect.flatMap(Storage, (storage) => storage.recover(unknown)).pipe(Effect.provide(layer), Effect.scoped)
    console.log(await Effect.runPromise(Effect.match(recovered, {
      onSuccess: ({ entries }) => "opened, with " + entries.length + " entries",
      onFailure: ({ message, reason }) => reason + ": " + message
    })))
  `
  return Effect.callback((resume) => {
    const child = spawn(process.execPath, ["--input-type=module", "-e", program])
    const said: Array<string> = []
    for (const output of [child.stdout, child.stderr]) output.on("data", (text) => void said.push(String(text)))
    child.once("close", () => resume(Effect.succeed(said.join(""))))
  })
}

describe.skipIf(process.platform === "win32")("a file that a server may not read", () => {
  it.live("prevents its start with an error that names the file, and nothing is changed", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      yield* session(layerOf(directory), (storage) => storage.persist(writeOf(entriesOf(1, 1, 9))))
      const paths = [directory, ...Fs.readdirSync(directory).map((name) => Path.join(directory, name))]
      if (isRoot) { for (const path of paths) Fs.chownSync(path, nobody, nobody) }
      const log = paths.at(-1) ?? ""
      const bytes = Fs.readFileSync(log)
      for (const [path, mode] of [[log, 0o600], [directory, 0o700]] as const) {
        Fs.chmodSync(path, 0)
        const said = yield* opened(directory)
        Fs.chmodSync(path, mode)
        assert.match(said, /^Failed: could not \w+ \S+: EACCES/)
        assert.include(said, path)
      }
      assert.isTrue(Fs.readFileSync(log).equals(bytes))
      assert.include(yield* opened(directory), "opened, with 9 entries")
    }), { tags: "slow" })
})
