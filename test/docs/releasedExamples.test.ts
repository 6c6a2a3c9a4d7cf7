/**
 * Checks that the programs in the manual of the last release compile with this version.
 *
 * @module-tag long/package
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { cpSync, globSync, rmSync, symlinkSync } from "node:fs"
import { join } from "node:path"
import { directory } from "../cli/titan.ts"
import { current, latest, unpack } from "../processes/releases.ts"
import * as TypeScriptExamples from "./TypeScriptExamples.ts"

it.live(
  `the pages and examples of ${latest.name} compile with the types of this version`,
  () =>
    Effect.gen(function*() {
      const project = yield* directory
      yield* Effect.promise(() => unpack(latest, project))
      const pages = globSync(["README.md", "AGENTS.md", "docs/**/*.md"], { cwd: project })
      const examples = TypeScriptExamples.examplesOf(
        pages.flatMap((page) => TypeScriptExamples.blocksIn(page, project)),
        project
      )
      assert.isAbove(examples.length, 50)
      // In this directory, `titan-raft` now resolves to the current build.
      rmSync(join(project, "src"), { recursive: true })
      cpSync(join(current.directory, "package.json"), join(project, "package.json"))
      symlinkSync(join(current.directory, "dist"), join(project, "dist"))
      const folder = join(project, ".examples")
      TypeScriptExamples.prepare(examples, folder, ["../examples/*.ts"])
      assert.deepStrictEqual(TypeScriptExamples.typeErrors(folder), [])
    }),
  300_000
)
