import { assert, it } from "@effect/vitest"
import { judge } from "../../../src/server/health/Judge.ts"
import { toAnswers } from "../../../src/ui/dashboard/overview/Answers.ts"
import { up, view } from "../../ui/overview/views.ts"

it("a new server that a leader has contacted is reported as not ready, without the advice to add it", () => {
  const notReady = "n4 was added, and is waiting for its first snapshot from n1"
  const joiner = up("n4", { leader: { id: "n1", url: null }, notReady, failedCheck: "member" })
  const findings = judge(toAnswers(view([{ ...joiner, member: null }], null)))
  assert.deepStrictEqual(findings.map(({ name, text }) => [name, text]), [["notReady", notReady]])
})
