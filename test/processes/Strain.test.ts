import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { readdirSync, readFileSync } from "node:fs"
import { join } from "node:path"
import { finding, type Name } from "../../src/server/health/Problems.ts"
import { pretty } from "../../src/server/telemetry/Logging.ts"
import { loggedStrain, withoutStrain } from "./Strain.ts"

const line = (name: Name): string => {
  const { advice, text } = finding(name, ["n1", "n2"], { value: 5, leader: "n3", timeout: 150 })
  return `${text}: ${advice}`
}

it("tests ignore the warnings about a busy machine, and no others", () => {
  const strain = (["elections", "slowDisk", "pauses", "slowNetwork"] as const).map(line)
  const others = ["3 of 3 voters are up", line("snapshotFailed"), line("behind")]
  assert.strictEqual(withoutStrain([others[0], ...strain, ...others.slice(1), ...strain].join("\n")), others.join("\n"))
})

it.effect("tests ignore the log lines about a busy machine in each format, and no others", () =>
  Effect.gen(function*() {
    for (const format of [Logger.formatLogFmt, Logger.formatJson, pretty]) {
      const lines: Array<string> = []
      const logger = Logger.layer([Logger.map(format, (text) => void lines.push(`${text}\n`))])
      for (const words of ["the store is full", ...loggedStrain]) {
        yield* Effect.logWarning(`${words}: advice`).pipe(Effect.annotateLogs({ node: "n1" }), Effect.provide(logger))
      }
      const [other, ...strain] = lines
      const kept = `${other}titan: no leader for 5s\nsent\n`
      assert.strictEqual(withoutStrain([...strain, kept, ...strain].join("")), kept)
    }
  }))

it("each ignored log line is in the source", () => {
  const source = readdirSync(join(import.meta.dirname, "../../src"), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ name, parentPath }) => readFileSync(join(parentPath, name), "utf8"))
  const isLogged = (words: string) => source.some((text) => text.includes(`"${words}`) || text.includes(`\`${words}`))
  assert.deepStrictEqual(loggedStrain.filter((words) => !isLogged(words)), [])
})
