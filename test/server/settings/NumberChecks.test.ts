/** The settings that keep the number of voters, under each of their names. */
import { assert, describe, it } from "@effect/vitest"
import * as ConfigProvider from "effect/ConfigProvider"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as EnvironmentSettings from "../../../src/server/EnvironmentSettings.ts"
import * as Options from "../../../src/server/Options.ts"
import { checkNumbers } from "../../../src/server/settings/NumberChecks.ts"
import type { Values } from "../../../src/server/settings/ServerSettings.ts"
import { SettingNames } from "../../../src/server/settings/SettingNames.ts"

const check = ({ description, name }: Pick<Options.Described, "description" | "name">) =>
  Effect.provideService(checkNumbers(description), SettingNames, name)

const ofOptions = (options: Options.Given) => Effect.flatMap(Options.describe(options), check)

const ofVariables = (env: Record<string, string>) =>
  Effect.flatMap(EnvironmentSettings.read({}), check).pipe(
    Effect.provideService(ConfigProvider.ConfigProvider, ConfigProvider.fromEnv({ env }))
  )

const refusal = <A, E extends { readonly message: string }>(checking: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(checking), ({ message }) => message)

describe("keepVoters and replaceAfter", () => {
  it.effect("reach the core from flags, variables and options", () =>
    Effect.gen(function*() {
      const all = [
        yield* checkNumbers({ values: { keepVoters: 3, replaceAfter: "90s" } }),
        yield* ofVariables({ TITAN_KEEP_VOTERS: "3", TITAN_REPLACE_AFTER: "1.5min" }),
        yield* ofOptions({ keepVoters: 3, replaceAfter: 90_000 }),
        yield* ofOptions({ keepVoters: 3, replaceAfter: Duration.seconds(90) }),
        yield* ofOptions({ settings: { keepVoters: 3, replaceAfterMs: "90s" } })
      ]
      for (const settings of all) assert.deepStrictEqual(settings, { keepVoters: 3, replaceAfterMs: 90_000 })
    }))

  it.effect("are valid with the defaults that --print-config prints", () =>
    Effect.gen(function*() {
      const settings = yield* checkNumbers({ values: { keepVoters: 0, replaceAfter: "5min" } })
      assert.deepStrictEqual(settings, { keepVoters: 0, replaceAfterMs: 300_000 })
    }))

  it.effect.each<readonly [Values, RegExp]>([
    [{ keepVoters: 2 }, /--keep-voters \(2\) must be at least 3/],
    [{ keepVoters: 3, replaceAfter: "300" }, /--replace-after 300: expected a duration, such as 90s/],
    [{ keepVoters: 3, replaceAfter: "1s" }, /--replace-after \(1000 ms\) must be at least .* --election-timeout-ms/],
    [{ replaceAfter: "1min" }, /--replace-after .* has no effect with --keep-voters/]
  ])(
    "name the flags of %j in an error",
    ([values, wanted]) => Effect.map(refusal(checkNumbers({ values })), (message) => assert.match(message, wanted))
  )

  it.effect("have the reader's names in the errors of a program", () =>
    Effect.gen(function*() {
      assert.match(yield* refusal(ofOptions({ replaceAfter: "1min" })), /replaceAfter \(.* with keepVoters/)
      assert.match(yield* refusal(ofOptions({ settings: { replaceAfterMs: 9000 } })), /replaceAfterMs \(9000 ms\)/)
      assert.match(yield* refusal(ofVariables({ TITAN_REPLACE_AFTER: "1min" })), /TITAN_REPLACE_AFTER .* TITAN_KEEP_V/)
      const twice = ofOptions({ replaceAfter: "1min", settings: { replaceAfterMs: 9000 } })
      assert.include(yield* refusal(twice), "replaceAfter and settings.replaceAfterMs set the same thing")
    }))
})
