import { assert, it } from "@effect/vitest"
import { type Click, isStray } from "../../../src/ui/dashboard/parts/DoubleClicks.ts"

const first: Click = { clientX: 50, clientY: 50, detail: 1, timeStamp: 0, control: {}, label: "Pause" }
const second: Click = { ...first, clientX: 52, timeStamp: 300, control: {} }

it("drops a second click that hits another control, or one whose label has changed", () => {
  assert.isTrue(isStray(first, second))
  assert.isTrue(isStray(first, { ...second, control: first.control, label: "Resume" }))
  assert.isTrue(isStray(first, { ...second, timeStamp: 900, detail: 2 }))
})

it("keeps a click that is later, elsewhere, from the keyboard, on text, or on the same control", () => {
  const changes = [
    { timeStamp: 900 },
    { clientY: 80 },
    { detail: 0 },
    { control: undefined },
    { control: first.control }
  ]
  for (const change of changes) assert.isFalse(isStray(first, { ...second, ...change }))
})
