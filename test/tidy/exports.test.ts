/** Keeps the public API to the values that the manual names. */
import { assert, describe, it } from "@effect/vitest"
import * as Titan from "../../src/index.ts"
import * as Testing from "../../src/testing.ts"
import { exportsOf, publicModules } from "../docs/PublicExports.ts"
import { assertNone, files, read } from "./tree.ts"

const manual = files
  .filter((file) => /^(?:README|AGENTS|SECURITY)\.md$|^docs\/.*\.md$|^examples\/.*\.(?:md|tsx?)$/.test(file))
  .map(read)
  .join("\n")

const has = (pattern: string): boolean => new RegExp(String.raw`\b${pattern}\b`).test(manual)

/** Errors and services have distinct names. A name such as `make` counts only with its module. */
const isNamed = (module: string, name: string, value: unknown): boolean =>
  has(String.raw`${module}\.${name}`) || (typeof value === "function" && /^[A-Z]/.test(name) && has(name))

describe("a page or an example names every exported value; describe a new one in docs/reference/modules.md", () => {
  it("every value in a namespace is named", () => {
    assertNone(
      Object.entries({ ...Titan, ...Testing }).flatMap(([module, values]) =>
        Object.entries(values).filter(([name, value]) => !isNamed(module, name, value)).map(([name]) =>
          `${module}.${name}`
        )
      )
    )
  })

  it("every value of an entry point without Effect is named", () => {
    const values = publicModules().filter((file) => file.startsWith("src/promise")).flatMap(exportsOf)
      .filter(({ isType }) => !isType).map(({ name }) => name)
    assert.include(values, "connect")
    assertNone(values.filter((name) => !has(name)))
  })
})
