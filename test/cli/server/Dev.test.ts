import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fs from "node:fs"
import * as Net from "node:net"
import { join } from "node:path"
import * as Process from "node:process"
import { lock } from "../../../src/layers/storage/wal/DirectoryLock.ts"
import * as Titan from "../titan.ts"

/** Listens until the scope closes. */
const listening = (options: Net.ListenOptions, onConnection: () => void = () => {}) =>
  Effect.acquireRelease(
    Effect.callback<Net.Server>((resume) => {
      const server = Net.createServer((socket) => {
        onConnection()
        socket.destroy()
      })
      server.listen(options, () => resume(Effect.succeed(server)))
    }),
    (server) => Effect.sync(() => void server.close())
  )

describe("titan dev", () => {
  it.live("starts no server in the directory of another titan dev, and says so in one line", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      yield* lock(directory)
      assert.deepStrictEqual(yield* Titan.runHere(["dev", "--data-dir", directory]), {
        code: 1,
        stdout: "",
        stderr:
          `titan: ${directory} is in use by another titan dev; choose another directory with --data-dir, and other ports with --port`
      })
    }))

  it.live("refuses ports for clients of etcd that its servers need themselves", () =>
    Effect.gen(function*() {
      const directory = yield* Titan.directory
      for (const port of ["7099", "7103"]) {
        const { code, stderr } = yield* Titan.runHere(["dev", "--data-dir", directory, "--etcd-port", port])
        assert.strictEqual(code, 2)
        assert.include(stderr, `--etcd-port ${port}: the servers need 7101 to 7103 for --port`)
      }
    }))

  it.live.skipIf(Process.platform !== "linux")(
    "waits for the port of a killed server that has not ended yet",
    () =>
      Effect.gen(function*() {
        const directory = yield* Titan.directory
        const port = yield* Titan.freePorts(2)
        const host = "127.0.0.1"
        const first = yield* listening({ host, port })
        // The second port stays in use, so that no server starts.
        yield* listening({ host, port: port + 1 })
        Fs.mkdirSync(join(directory, "n1"))
        const { dev, ino } = Fs.statSync(join(directory, "n1"))
        // A killed process no longer answers. It closes its port at last.
        const ending = yield* listening({ path: `\0titan-storage/${dev}:${ino}` }, () => {
          ending.close()
          setTimeout(() => first.close(), 20)
        })
        const args = ["dev", "--data-dir", directory, "--nodes", "2", "--port", String(port)]
        assert.include((yield* Titan.runHere(args)).stderr, `port ${port + 1} cannot be used`)
      })
  )
})
