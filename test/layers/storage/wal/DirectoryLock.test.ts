import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { type ChildProcess, spawn, spawnSync } from "node:child_process"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import * as Net from "node:net"
import * as Path from "node:path"
import * as Process from "node:process"
import { pathToFileURL } from "node:url"
import * as StorageFile from "../../../../src/layers/storage/StorageFile.ts"
import * as DirectoryLock from "../../../../src/layers/storage/wal/DirectoryLock.ts"
import { reopen, session } from "../../../contracts/storage.ts"
import { passTimeUntil } from "../../passTime.ts"
import { temporaryDirectory } from "../../storageDirectory.ts"
import { warnings } from "../../warnings.ts"

const layerOf = (directory: string) => StorageFile.layer({ directory, clusterId: "c1", nodeId: "n1" })

describe("StorageFile's lock", () => {
  const source = pathToFileURL(Path.resolve("src/layers/storage/StorageFile.ts")).href
  const holderProgram = (directory: string) => `
    import * as Effect from "effect/Effect"
    import * as Layer from "effect/Layer"
    const StorageFile = await import(${JSON.stringify(source)})
    const layer = StorageFile.layer({ directory: ${JSON.stringify(directory)}, clusterId: "c1", nodeId: "n1" })
    const opened = Effect.sync(() => process.stdout.write("opened"))
    setInterval(() => {}, 1 << 30)
    Effect.runFork(Effect.scoped(Effect.andThen(Layer.build(layer), Effect.andThen(opened, Effect.never))))
  `

  /** Starts a process that has the directory open. */
  const holder = (directory: string) =>
    Effect.acquireRelease(
      Effect.callback<ChildProcess>((resume) => {
        const child = spawn(Process.execPath, ["--input-type=module", "-e", holderProgram(directory)])
        child.stdout.once("data", () => resume(Effect.succeed(child)))
        child.once("exit", (code) => resume(Effect.die(new Error(`the holder ended with ${String(code)}`))))
      }),
      (child) => kill(child)
    )

  const kill = (child: ChildProcess): Effect.Effect<void> =>
    Effect.callback((resume) => {
      if (child.exitCode !== null || child.signalCode !== null) return resume(Effect.void)
      child.once("exit", () => resume(Effect.void))
      child.kill("SIGKILL")
    })

  it.live("excludes a second process and names the first one, until that is killed", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const child = yield* holder(directory)
      const error = yield* Effect.flip(reopen(layerOf(directory)))
      assert.strictEqual(error.reason, "Locked")
      if (Process.platform === "linux") assert.include(error.message, `in use by process ${String(child.pid)}`)
      yield* kill(child)
      yield* reopen(layerOf(directory))
    }))

  /** Answers those who ask for the lock of a directory, until the scope closes. */
  const listening = (directory: string, answer: (connection: Net.Socket) => void) =>
    Effect.acquireRelease(
      Effect.callback<Net.Server>((resume) => {
        const { dev, ino } = Fs.statSync(directory)
        const server = Net.createServer(answer)
        server.listen({ path: `\0titan-storage/${dev}:${ino}` }, () => resume(Effect.succeed(server)))
      }),
      (server) => Effect.sync(() => server.close())
    )

  it.live.skipIf(Process.platform !== "linux")(
    "names a process with the same pid in another container",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* listening(directory, (connection) => void connection.end(String(Process.pid)))
        const error = yield* Effect.flip(reopen(layerOf(directory)))
        assert.include(error.message, `in use by process ${Process.pid}, in another container`)
      })
  )

  describe.skipIf(Process.platform !== "linux")("waits for a process that does not answer", () => {
    /** Holds the lock as such a process does. `asked` resolves when it is asked for its pid. */
    const silentHolder = Effect.fnUntraced(function*(directory: string) {
      const connections: Array<Net.Socket> = []
      const server = yield* listening(directory, (connection) => void connections.push(connection))
      const end = (): void => {
        server.close()
        for (const connection of connections) connection.destroy()
      }
      yield* Effect.addFinalizer(() => Effect.sync(end))
      const asked = new Promise<void>((resolve) => void server.once("connection", () => resolve()))
      return { asked: Effect.promise(() => asked), end }
    })

    it.effect("and opens the directory when that has ended", () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const { lines, logged } = warnings()
        const { asked, end } = yield* silentHolder(directory)
        const opened = yield* Effect.forkChild(logged(reopen(layerOf(directory))), { startImmediately: true })
        yield* asked
        yield* TestClock.adjust("1 second")
        assert.include(lines[0], "waits up to 10 seconds for it to end")
        end()
        yield* Fiber.join(opened)
      }))

    it.effect("and fails if that does not end", () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const { logged } = warnings()
        const { asked } = yield* silentHolder(directory)
        const opened = yield* Effect.forkChild(logged(Effect.flip(reopen(layerOf(directory)))), {
          startImmediately: true
        })
        yield* asked
        yield* TestClock.adjust("10 seconds")
        const error = yield* Fiber.join(opened)
        assert.strictEqual(error.reason, "Locked")
        assert.include(error.message, "If it was killed, it ends once its last write has reached the disk")
      }))
  })

  it.live("excludes a second layer in the same process, even through a symbolic link", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      const alias = `${directory}-alias`
      yield* Effect.acquireRelease(
        Effect.sync(() => Fs.symlinkSync(directory, alias)),
        () => Effect.sync(() => Fs.unlinkSync(alias))
      )
      const error = yield* session(layerOf(directory), () => Effect.flip(reopen(layerOf(alias))))
      assert.strictEqual(error.reason, "Locked")
      if (Process.platform === "linux") assert.include(error.message, "this process itself")
    }))

  it.live.runIf(Process.platform === "linux")(
    "names this process if another copy of Titan in it is the holder",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        // The query makes a second copy of the module, like the one in `titan-raft/promise`.
        const path = "../../../../src/layers/storage/wal/DirectoryLock.ts?copy"
        const copy = yield* Effect.promise<typeof DirectoryLock>(() => import(path))
        assert.notStrictEqual(copy.lock, DirectoryLock.lock)
        yield* copy.lock(directory)
        assert.include((yield* Effect.flip(DirectoryLock.lock(directory))).message, "this process itself")
      })
  )

  /** Starts another program that holds an flock on `path`. */
  const flocked = (path: string) =>
    Effect.acquireRelease(
      Effect.callback<ChildProcess>((resume) => {
        const child = spawn("flock", ["-n", path, "cat"], { stdio: ["pipe", "pipe", "ignore"] })
        child.stdout.once("data", () => resume(Effect.succeed(child)))
        child.stdin.write("locked")
      }),
      (child) => ended(child)
    )

  /** Makes every directory look like one on NFS. */
  const onNfs = Effect.acquireRelease(
    Effect.sync(() => {
      const { statfsSync } = Fs
      Fs.statfsSync = ((path: string) => ({ ...statfsSync(path), type: 0x6969 })) as typeof statfsSync
      syncBuiltinESMExports()
      return statfsSync
    }),
    (statfsSync) =>
      Effect.sync(() => {
        Fs.statfsSync = statfsSync
        syncBuiltinESMExports()
      })
  )

  const ended = (child: ChildProcess): Effect.Effect<void> =>
    Effect.callback((resume) => {
      if (child.exitCode !== null) return resume(Effect.void)
      child.once("exit", () => resume(Effect.void))
      child.stdin?.end()
    })

  it.effect.skipIf(Process.platform !== "linux")(
    "also works between network namespaces, because it includes an flock on the directory",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const { lines, logged } = warnings()
        const outside = yield* flocked(directory)
        const error = yield* passTimeUntil(logged(Effect.flip(reopen(layerOf(directory)))))
        assert.strictEqual(error.reason, "Locked")
        assert.deepStrictEqual(Fs.readdirSync(directory), [])
        assert.lengthOf(lines, 1)
        const opened = yield* Effect.forkChild(reopen(layerOf(directory)), { startImmediately: true })
        yield* ended(outside)
        yield* passTimeUntil(Fiber.join(opened))
      }),
    { tags: "slow" }
  )

  it.effect.skipIf(Process.platform !== "linux")(
    "also works between machines on NFS, because it includes an flock on a file",
    () =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* onNfs
        const file = Path.join(directory, "lock")
        const outside = yield* flocked(file)
        const { logged } = warnings()
        const error = yield* passTimeUntil(logged(Effect.flip(reopen(layerOf(directory)))))
        assert.strictEqual(error.reason, "Locked")
        assert.include(error.message, "another machine")
        assert.deepStrictEqual(Fs.readdirSync(directory), ["lock"])
        yield* ended(outside)
        // The file stays, but locks out nobody.
        const isFree = () => spawnSync("flock", ["-n", file, "true"]).status === 0
        yield* session(layerOf(directory), () => Effect.sync(() => assert.isFalse(isFree())))
        assert.isTrue(isFree())
      }),
    { tags: "slow" }
  )
})

describe("StorageFile on Windows", () => {
  it.effect("fails with an error that names the supported systems", () =>
    Effect.gen(function*() {
      const { platform } = Process
      yield* Effect.acquireRelease(
        Effect.sync(() => void Object.defineProperty(process, "platform", { value: "win32" })),
        () => Effect.sync(() => void Object.defineProperty(process, "platform", { value: platform }))
      )
      const directory = yield* temporaryDirectory
      const error = yield* Effect.flip(reopen(layerOf(directory)))
      assert.include(error.message, "servers do not run on Windows")
      assert.deepStrictEqual(Fs.readdirSync(directory), [])
    }))
})
