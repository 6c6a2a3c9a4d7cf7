import { assert, describe, it } from "@effect/vitest"
import { readFlags } from "./flags.ts"

describe("a usage error of npm run simulate", () => {
  const wrong: ReadonlyArray<readonly [ReadonlyArray<string>, RegExp]> = [
    [["--seed", "x"], /^--seed must be a whole number, but is "x"$/m],
    [["--seeds", "1.5"], /^--seeds must be a whole number, but is "1\.5"$/m],
    [["--seed", "1", "--keep", "1,b"], /^--keep must be a whole number, but is "b"$/m],
    [["--seed", "1", "--lines=-3"], /^--lines must be a whole number, but is "-3"$/m],
    [["--minutes", "0"], /^--minutes must be a number above 0$/m],
    [["--keep", "1"], /^--keep and --history need --seed$/m],
    [["--seeds", "2", "--history", "file"], /^--keep and --history need --seed$/m],
    [["--maintenance", "--databases"], /^--maintenance can't be combined with/m],
    [["--seed"], /--seed/],
    [["7"], /7/]
  ]

  it("names the option and its problem", () => {
    for (const [args, message] of wrong) assert.throws(() => readFlags(args), message)
  })
})
