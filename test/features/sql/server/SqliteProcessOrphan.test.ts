/** A process of SQLite whose server dies. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { spawnSync } from "node:child_process"
import { newPath } from "./rig.ts"

const hosts = new URL("../../../../src/features/sql/server/SqliteProcess.ts", import.meta.url).href

/** Dies after it has sent a part of the program, as it does if the pipe is full. */
const server = `
  import * as Effect from "effect/Effect"
  import { Socket } from "node:net"
  import { inProcess } from ${JSON.stringify(hosts)}
  Socket.prototype.end = function(source) {
    this.write(source.slice(0, 20), () => process.kill(process.pid, "SIGKILL"))
  }
  Effect.runFork(inProcess(() => ({ role: "Reader", options: { path: process.argv[1] } })).call("close", []))
`

it.live("a process that gets only a part of its program ends silently", () =>
  Effect.gen(function*() {
    const args = ["--no-warnings", "--input-type=module", "--eval", server, yield* newPath]
    // This also waits for the process of SQLite, which has the same standard error.
    const { signal, stderr } = spawnSync(process.execPath, args, { encoding: "utf8", timeout: 30_000 })
    assert.deepStrictEqual([signal, stderr], ["SIGKILL", ""])
  }), { tags: "slow" })
