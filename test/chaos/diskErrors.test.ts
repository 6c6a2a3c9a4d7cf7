/** Tests which exits a disk fault excuses, with a process that stands in for a server. */
import { assert, it } from "@effect/vitest"
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { faultyDisk, setFaults } from "../processes/powerLoss.ts"
import { Recording } from "./Recording.ts"
import { Server } from "./Server.ts"
import { Watch } from "./Watch.ts"

/** Blames its disk whether or not the disk has failed. */
const program = `
import Fs from "node:fs"
Fs.open(process.argv[4] + "/file", "w", () => {
  console.log("could not write: ENOSPC")
  process.exitCode = 1
})`

it("a disk error excuses the exit of its own process, even after the fault, and no other", async (test) => {
  const root = mkdtempSync(join(tmpdir(), "titan-disk-errors-"))
  test.onTestFinished(() => rmSync(root, { recursive: true }))
  const dataDir = join(root, "data")
  const controlDir = join(root, "control")
  const main = join(root, "main.mjs")
  mkdirSync(dataDir)
  writeFileSync(main, program)
  const recording = new Recording()
  const watch = new Watch(recording, { note: () => {} })
  let onEnd = () => {}
  const server = new Server({
    id: "n1",
    port: 1,
    dataDir,
    controlDir,
    logFile: join(root, "log"),
    main,
    nodeOptions: faultyDisk("").nodeOptions,
    env: { FAULTY_DISK: controlDir }
  }, {
    line: () => setFaults(controlDir, {}),
    end: (_, ended) => {
      watch.onEnd(ended)
      onEnd()
    }
  })
  server.args = ["--data-dir", dataDir]
  const run = () =>
    new Promise<void>((resolve) => {
      onEnd = resolve
      server.start()
    })

  setFaults(controlDir, { full: true })
  await run()
  assert.deepStrictEqual(recording.violations, [])

  await run()
  await server.closeLog()
  assert.lengthOf(recording.violations, 1)
  assert.include(recording.violations[0], "n1, start 2, ended by itself with code 1")
})
