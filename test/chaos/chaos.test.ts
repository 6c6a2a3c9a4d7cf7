/**
 * Runs `npm run chaos` on real processes. The seed is fixed, so only the machine's timing differs
 * between runs. The part `chaos` of `npm run verify` runs for ten minutes.
 */
import { assert, describe, it } from "@effect/vitest"
import { spawn } from "node:child_process"
import { once } from "node:events"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import type { Summary } from "./Report.ts"

const limitMs = 900_000
const seed = 7
const seconds = 20

describe(`five processes under ${seconds} seconds of faults`, () => {
  it("lose no acknowledged write, agree, and recover", { tags: "slow", timeout: limitMs }, async () => {
    const keep = mkdtempSync(join(tmpdir(), "titan-chaos-"))
    const args = ["--seconds", `${seconds}`, "--seed", `${seed}`, "--keep", keep, "--json"]
    const child = spawn(process.execPath, [join(import.meta.dirname, "main.ts"), ...args], {
      stdio: ["ignore", "pipe", "inherit"]
    })
    let output = ""
    child.stdout.setEncoding("utf8").on("data", (text: string) => void (output += text))
    await once(child, "close")
    // The folder is kept after a violation.
    assert.strictEqual(child.exitCode, 0, output)
    const summary: Summary = JSON.parse(output.trimEnd().split("\n").at(-1) ?? "")
    assert.deepStrictEqual(summary.violations, [])
    assert.isAbove(summary.operations.acknowledged, 0, output)
    assert.isAbove(Math.min(summary.transactions, summary.leases, summary.changes), 0, output)
    // On a busy machine, each fault waits until the cluster serves again, so there may be few.
    assert.isAbove(summary.faults, 0, output)
    rmSync(keep, { recursive: true, force: true })
  })
})
