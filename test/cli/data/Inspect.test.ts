import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import Fs from "node:fs"
import { syncBuiltinESMExports } from "node:module"
import { join } from "node:path"
import { onTestFinished, vi } from "vitest"
import { memoryDirectory } from "../../layers/storageDirectory.ts"
import * as Titan from "../titan.ts"

const latest = "000000000000004-4.snapshot"

/** Calls `change` when the next file has been opened. */
const afterOpen = (change: () => void): void => {
  const { open } = Fs.promises
  const spy = vi.spyOn(Fs.promises, "open").mockImplementationOnce((...args) => open(...args).finally(change))
  syncBuiltinESMExports()
  onTestFinished(() => {
    spy.mockRestore()
    syncBuiltinESMExports()
  })
}

it.live.each([
  { by: "a later one", name: "000000000000003-4.snapshot" },
  { by: "one of the same name", name: latest }
])(
  "titan inspect reports no damage in a snapshot that its server replaces by $by",
  ({ name }) =>
    Effect.gen(function*() {
      const directory = yield* memoryDirectory
      Fs.writeFileSync(join(directory, name), "its pages are reused")
      afterOpen(() => {
        Fs.rmSync(join(directory, name))
        Fs.copyFileSync(join(import.meta.dirname, "../../fixtures/server-2", latest), join(directory, latest))
      })
      const { code, stdout } = yield* Titan.runHere(["inspect", "snapshot", directory])
      assert.strictEqual(code, 0)
      assert.include(stdout, latest)
    })
)
