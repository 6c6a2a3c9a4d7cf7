import { assert, it } from "@effect/vitest"
import { type Facts, type Phase, phaseOf } from "../../../../../src/features/sql/server/leader/LeaderPhase.ts"

const healthy: Facts = {
  hasFile: true,
  needsConversion: false,
  hasStagedPages: false,
  hasChain: true,
  writer: "Fresh",
  hasOpenTransaction: false,
  hasFailed: false
}

it.each<[Partial<Facts>, Phase]>([
  [{}, "Serving"],
  [{ writer: "Closed", hasChain: false }, "Serving"],
  [{ hasFile: false }, "ReleasingFile"],
  [{ hasFile: false, writer: "Worn", hasOpenTransaction: true }, "ReleasingFile"],
  [{ hasFile: false, writer: "Closed", needsConversion: true, hasFailed: true }, "AwaitingFile"],
  [{ needsConversion: true, hasStagedPages: true, hasChain: false, hasFailed: true }, "Converting"],
  [{ hasStagedPages: true }, "Serving"],
  [{ hasStagedPages: true, hasChain: false }, "DiscardingStaged"],
  [{ hasStagedPages: true, writer: "Closed", hasFailed: true }, "DiscardingStaged"],
  [{ hasFailed: true, writer: "Worn" }, "Opening"],
  [{ writer: "Worn" }, "ClosingWriter"],
  [{ writer: "Worn", hasOpenTransaction: true }, "Serving"]
])("a leader with %j is %s", (facts, phase) => assert.strictEqual(phaseOf({ ...healthy, ...facts }), phase))
