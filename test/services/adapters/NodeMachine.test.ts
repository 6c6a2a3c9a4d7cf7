import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { adapt, adopt, findFormat } from "../../../src/services/adapters/NodeMachine.ts"
import { completed } from "../../../src/services/machine/decorators/InnerMachine.ts"
import { owning } from "../../../src/services/machine/decorators/OwnedResults.ts"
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

/** `StateMachine.around` and the test clusters begin like this. */
const spread: typeof completed = (machine) => ({ ...completed(machine) })

it.effect.each([adapt, owning, spread])(
  "a plain object that keeps its state in `this` has one state (%#)",
  (wrap) =>
    Effect.gen(function*() {
      const counter = {
        count: 0,
        apply() {
          return Effect.sync(() => [Uint8Array.of(++this.count)])
        },
        query: () => Effect.die("unused"),
        get snapshot() {
          return Effect.succeed(Stream.make(Uint8Array.of(this.count)))
        },
        restore<E>(content: Stream.Stream<Uint8Array, E>) {
          return Stream.runForEach(content, ([count = 0]) => Effect.sync(() => void (this.count = count)))
        }
      }
      const machine = adapt(wrap(counter))
      yield* machine.restore(Stream.make(Uint8Array.of(7)))
      assert.deepEqual(yield* machine.applyNow([]), [Uint8Array.of(8)])
      assert.deepEqual(yield* Stream.runCollect(yield* machine.snapshot), [Uint8Array.of(8)])
    })
)
