import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { adopt, findFormat } from "../../../src/services/adapters/NodeMachine.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { Visits } from "../ownLayers.ts"
import { observed, warningInto } from "./decorators.ts"

it.effect("a decorator of apply causes a warning only if it turns off the checks of schemas", () =>
  Effect.gen(function*() {
    const made = yield* StateMachine
    const { gate: _, ...handwritten } = made.format ?? assert.fail()
    for (const [machine, isChecked] of [[made, true], [{ ...made, format: handwritten }, false]] as const) {
      const lines: Array<string> = []
      const adopted = yield* warningInto(lines)(adopt(observed(machine, ["apply"])))
      assert.strictEqual(findFormat(adopted) !== undefined, isChecked)
      assert.lengthOf(lines, isChecked ? 0 : 1)
    }
  }).pipe(Effect.provide(Visits.layer)))
