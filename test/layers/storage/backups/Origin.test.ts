import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as Origin from "../../../../src/layers/storage/backups/Origin.ts"

it.effect("reads the origin of a restore in format 1", () =>
  Effect.gen(function*() {
    assert.deepStrictEqual(yield* Origin.read(join(import.meta.dirname, "../../../fixtures/origin-1")), {
      version: 1,
      clusterId: "4760416bd2631037",
      history: "20c9782bf0503ac4.519aa66a7f5407cc",
      revision: 4131446161420
    })
  }))
