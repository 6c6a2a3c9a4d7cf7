/**
 * A real server on a file system that it fills. The system must allow `unshare -rm`.
 *
 * @module-tag long/faults
 */
import * as Effect from "effect/Effect"
import { execFile } from "node:child_process"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { promisify } from "node:util"
import { expect, it, onTestFinished } from "vitest"
import { freePorts } from "./LocalCluster.ts"

const kinds = ["rows", "keys"]

it.runIf(process.platform === "linux").each(kinds)("deleting the %s that fill a disk makes room", async (kind) => {
  const directory = mkdtempSync(join(tmpdir(), "titan-disk-"))
  onTestFinished(() => rmSync(directory, { recursive: true }))
  const port = await Effect.runPromise(freePorts(1))
  const program = [process.execPath, join(import.meta.dirname, "smallDisk.ts"), kind, directory, String(port)]
  const ended = promisify(execFile)("unshare", ["-rm", ...program], { timeout: 55_000, killSignal: "SIGKILL" })
  await expect(ended).resolves.toBeDefined()
})
