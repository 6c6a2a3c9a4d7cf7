/** Checks the variables of `examples/auction`, and the version of Titan that it installs. */
import { assert, describe, it } from "@effect/vitest"
import type * as Config from "effect/Config"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Effect from "effect/Effect"
import * as Redacted from "effect/Redacted"
import { readFileSync } from "node:fs"
import { origins, users } from "../../examples/auction/config.ts"

const read = <A>(config: Config.Config<A>, env: Record<string, string>) => config.parse(ConfigProvider.fromEnv({ env }))

const manifest = (folder: string) =>
  JSON.parse(readFileSync(new URL(`../../${folder}/package.json`, import.meta.url), "utf8"))

describe("the auction", () => {
  it("installs the tarball that npm pack writes", () => {
    const { name, version } = manifest(".")
    assert.strictEqual(manifest("examples/auction").dependencies[name], `file:${name}-${version}.tgz`)
  })

  it.effect("reads whole passwords", () =>
    Effect.gen(function*() {
      const { ada, bob } = yield* read(users, { AUCTION_USERS: "ada=long-password==,bob=another=password" })
      assert.deepStrictEqual([ada, bob].map((one) => one && Redacted.value(one)), [
        "long-password==",
        "another=password"
      ])
    }))

  it.effect.each(["Ada=long-password", "ada:long-password", "ada=long-password,rest", "ada=long-passwo"])(
    "refuses the users %s, and shows no password",
    (text) =>
      Effect.gen(function*() {
        const { message } = yield* Effect.flip(read(users, { AUCTION_USERS: text }))
        assert.include(message, "AUCTION_USERS")
        assert.notInclude(message, "long-pass")
      })
  )

  it.effect("refuses an address without http or https, whose origin would be null", () =>
    Effect.gen(function*() {
      const { message } = yield* Effect.flip(read(origins, { AUCTION_ORIGINS: "https://a.example,b.example:8443" }))
      assert.include(message, "begins with http:// or https://")
    }))
})
