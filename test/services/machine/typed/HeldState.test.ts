import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { HeldState } from "../../../../src/services/machine/typed/HeldState.ts"

it.effect("a version freezes the state that it takes over, unless the previous version has done so", () =>
  Effect.gen(function*() {
    let walks = 0
    const stateOf = () => ({
      get row() {
        return void walks++
      }
    })
    const previous = new HeldState(stateOf(), false)
    const next = new HeldState(stateOf(), false)
    yield* previous.freeze
    next.takeOver(previous.state, previous)
    yield* next.freeze
    assert.strictEqual(walks, 1)
    next.takeOver(stateOf(), previous)
    yield* next.freeze
    assert.isFrozen(next.state)
  }))
