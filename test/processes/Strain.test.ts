import { assert, it } from "@effect/vitest"
import { finding, type Name } from "../../src/services/health/Problems.ts"
import { withoutStrain } from "./Strain.ts"

const line = (name: Name): string => {
  const { advice, text } = finding(name, ["n1", "n2"], { value: 5, leader: "n3", timeout: 150 })
  return `${text}: ${advice}`
}

it("tests ignore the warnings about a busy machine, and no others", () => {
  const strain = (["elections", "slowDisk", "pauses", "slowNetwork"] as const).map(line)
  const others = ["3 of 3 voters are up", line("snapshotFailed"), line("behind")]
  assert.strictEqual(withoutStrain([others[0], ...strain, ...others.slice(1), ...strain].join("\n")), others.join("\n"))
})
