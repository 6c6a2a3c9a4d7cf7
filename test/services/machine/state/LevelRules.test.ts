import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readFileSync } from "node:fs"
import { firstLevel } from "../../../../src/support/Features.ts"
import { linesAt } from "../../../fixtures/levelBytes.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

const recorded = readFileSync(new URL("../../../fixtures/levelBytes.txt", import.meta.url), "utf8").split(/\r?\n/)

const levels = Array.from({ length: Math.max(...Object.values(firstLevel)) + 1 }, (_, level) => level)

it.effect.each(levels)(
  "a machine at level %i stores and compares the bytes that were released",
  (level) =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* quietly(linesAt(level)), recorded.filter((line) => line.startsWith(`${level} `)))
    })
)
