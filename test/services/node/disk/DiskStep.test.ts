import { assert, describe, it } from "@effect/vitest"
import {
  type Condition,
  type Event,
  type Facts,
  initial,
  onRefused,
  type State,
  type Step,
  step
} from "../../../../src/services/node/disk/DiskStep.ts"

const usual = {
  room: 100,
  gain: 0,
  loose: 0,
  free: 500,
  other: 0,
  atMs: 0,
  index: 1,
  isChanging: false,
  isRequested: false
}
type Given = Partial<typeof usual>

/** The margin is 8, the reserve 20, and a snapshot takes 50. */
const factsOf = (given: Given): Facts => {
  const { atMs, free, gain, index, isChanging, isRequested, loose, other, room } = { ...usual, ...given }
  return {
    space: { freeBytes: free, oldLogBytes: 0, segmentBytes: 8, hasNextSegment: true },
    latestBytes: 50,
    plan: { heldBytes: 58, reserveBytes: 20, roomBytes: room, marginBytes: 8, gainBytes: gain },
    now: { atMs, index },
    footprint: { snapshotBytes: 50, reserveBytes: 0, looseBytes: loose, isChanging },
    otherBytes: other,
    isRequested
  }
}

const ok: State = { ...initial, attempted: { atMs: 0, index: 1 }, progress: { atMs: 0, index: 1 } }
const full: State = { ...ok, condition: "Full" }

describe("a disk", () => {
  it.each<[Condition, Event, Given, Condition]>([
    ["Ok", "Measured", { room: -13, isChanging: true }, "Ok"],
    ["Ok", "Trimmed", { room: 8 }, "Ok"],
    ["Ok", "Released", { room: 7 }, "Full"],
    ["Ok", "Trimmed", { room: 7, gain: 30 }, "Full"],
    ["Ok", "Trimmed", { room: 7, gain: 30, index: 2 }, "Ok"],
    ["Ok", "Trimmed", { room: -12 }, "Full"],
    ["Ok", "Trimmed", { room: -13 }, "Overdrawn"],
    ["Ok", "Trimmed", { room: -13, loose: 30, index: 2 }, "Reclaiming"],
    ["Reclaiming", "Measured", { room: -13, isChanging: true }, "Reclaiming"],
    ["Reclaiming", "Trimmed", { room: 8 }, "Ok"],
    ["Reclaiming", "Trimmed", { room: 7 }, "Full"],
    ["Reclaiming", "Trimmed", { room: -13 }, "Overdrawn"],
    ["Full", "Measured", { room: 9 }, "Full"],
    ["Full", "Measured", { room: 10 }, "Ok"],
    ["Full", "Measured", { room: -13 }, "Full"],
    ["Full", "Released", { room: -13 }, "Overdrawn"],
    ["Overdrawn", "Measured", { room: -13 }, "Overdrawn"],
    ["Overdrawn", "Measured", { room: -12 }, "Full"],
    ["Overdrawn", "Measured", { room: 10 }, "Ok"]
  ])("that is %s, after %s with %o, is %s", (condition, event, given, expected) => {
    const { action, state } = step({ ...ok, condition }, event, factsOf(given))
    assert.deepStrictEqual([state.condition, action], [expected, "Pause"])
  })

  it.each<[Given, boolean]>([
    [{ room: 108, atMs: 60_000 }, true],
    [{ room: 109 }, false],
    [{ atMs: 60_001 }, false]
  ])("remembers a refusal for a minute, or until it has more room: %o", (given, isKept) => {
    const { state } = step(onRefused(ok, factsOf({}), 0), "Measured", factsOf(given))
    assert.strictEqual(state.refused !== undefined, isKept)
  })

  it("ignores a refusal if it was half empty before that write", () => {
    const { state } = step(ok, "Released", factsOf({ room: 300, isRequested: true }))
    assert.isUndefined(onRefused(state, factsOf({}), 0).refused)
  })
})

describe("an attempt to make room", () => {
  const doubted = step(full, "Released", factsOf({ other: 9 })).state

  it.each<[string, State, Event, Given, Step["action"]]>([
    ["begins on request", ok, "Measured", { isRequested: true, isChanging: true }, "Release"],
    ["begins below the margin", ok, "Measured", { room: 7 }, "Release"],
    ["begins when it gains as much as is left", ok, "Measured", { gain: 90, loose: 2, index: 2 }, "Release"],
    ["waits while more is left", ok, "Measured", { gain: 91, index: 2 }, "Pause"],
    ["waits for a large transaction", ok, "Measured", { room: 7, isChanging: true, atMs: 1000, index: 2 }, "Pause"],
    ["begins if a transaction stands still", ok, "Measured", { room: 7, isChanging: true, atMs: 1000 }, "Release"],
    ["waits for new entries", full, "Measured", { room: 0, gain: 2, atMs: 4999 }, "Pause"],
    ["is repeated after 5 s without them", full, "Measured", { room: 0, gain: 2, atMs: 5000 }, "Release"],
    ["begins if unreported state may have shrunk", full, "Measured", { room: 0, other: 9, index: 2 }, "Release"],
    ["takes a snapshot that helps and fits", doubted, "Released", { gain: 2 }, "Trim"],
    ["takes no snapshot without a gain", ok, "Released", { other: 9 }, "Pause"],
    ["takes a snapshot to measure unreported state", full, "Released", { other: 9 }, "Trim"],
    ["tries one doubtful snapshot a minute", doubted, "Released", { gain: 2, free: 50, atMs: 59_999 }, "Pause"],
    ["tries another after that minute", doubted, "Released", { gain: 2, free: 50, atMs: 60_000 }, "Trim"]
  ])("%s", (_, state, event, given, action) => {
    assert.strictEqual(step(state, event, factsOf(given)).action, action)
  })
})
