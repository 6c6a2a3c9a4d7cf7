import { assert, describe, it } from "@effect/vitest"
import { layOut, listStretches, Spans } from "../../../../src/ui/picture/model/Layout.ts"
import { makeRun } from "../../../../src/ui/picture/model/Run.ts"
import { makeScene } from "../../../../src/ui/picture/model/Scene.ts"
import { applied, event, recording } from "../recorded.ts"
import { everything } from "./everything.ts"

const run = makeRun(applied)

describe("the vertical axis", () => {
  it("leaves out heartbeats and folds the quiet time, whose length it knows", () => {
    const { folds, heightOf, shown } = layOut(run, everything)
    assert.deepStrictEqual(shown, [0, 1, 2, 3, 4, 5, 6, 10, 11])
    assert.deepStrictEqual(folds.map(({ ms }) => ms), [492])
    assert.isBelow(heightOf(10) - heightOf(6), 60)
  })

  it("shows heartbeats on request", () => {
    assert.strictEqual(layOut(run, { ...everything, hasHeartbeats: true }).shown.length, applied.events.length)
  })

  it("never lets a message end above its beginning, nor events of a server cover each other", () => {
    const { heightOf, shown } = layOut(run, everything)
    for (const { receivedBy, sentBy } of applied.messages.slice(0, 4)) {
      assert.isAbove(heightOf(receivedBy ?? 0), heightOf(sentBy ?? 0))
    }
    const leader = shown.filter((event) => applied.events[event]?.node === 0).map(heightOf)
    for (const [i, height] of leader.slice(1).entries()) assert.isAtLeast(height - (leader[i] ?? 0), 20)
  })

  it("converts heights to times and back", () => {
    const { heightAt, timeAt } = layOut(run, everything)
    assert.closeTo(timeAt(heightAt(300)), 300, .01)
    assert.strictEqual(timeAt(0), 0)
  })

  it("keeps a run without events", () => {
    const empty = makeScene(makeRun(recording({ events: [] })), everything)
    assert.deepStrictEqual(empty.layout.shown, [])
    assert.isAbove(empty.layout.height, 0)
  })
})

describe("a lane", () => {
  it("is divided where the term or the role changes, so that two leaders are visible", () => {
    const events = [
      event(0, 0, ["Leader"], { role: "Leader", term: 1 }),
      event(10, 1, ["Leader"], { role: "Leader", term: 2 }),
      event(20, 0, ["StepDown"], { role: "Follower", term: 2 })
    ]
    const run = makeRun(recording({ events }))
    const layout = layOut(run, everything)
    const roles = [0, 1].map((node) => listStretches(run, layout, node).map(({ role, term }) => `${role} ${term}`))
    assert.deepStrictEqual(roles, [["Follower 0", "Leader 1", "Follower 2"], ["Follower 0", "Leader 2"]])
    const [old, next] = [0, 1].map((node) => listStretches(run, layout, node).find(({ role }) => role === "Leader"))
    assert.isAbove(old?.bottom ?? 0, next?.top ?? Infinity)
  })
})

describe("a server that joins a run", () => {
  it("is down before its start", () => {
    const late = makeRun(recording({ events: [event(0, 0, ["Start"]), event(50, 1, ["Start"], { role: "Follower" })] }))
    const layout = layOut(late, everything)
    const roles = [0, 1].map((node) => listStretches(late, layout, node).map(({ role }) => role))
    assert.deepStrictEqual(roles, [["Follower"], ["Down", "Follower"]])
  })
})

describe("filters", () => {
  const shownWith = (filter: Partial<typeof everything>) => layOut(run, { ...everything, ...filter }).shown

  it("hide servers, kinds and other keys", () => {
    assert.deepStrictEqual(shownWith({ hiddenNodes: new Set([0]) }), [1, 5, 10, 11])
    assert.deepStrictEqual(shownWith({ hiddenKinds: new Set(["Append", "Commit"]) }), [0, 1, 2, 11])
    assert.deepStrictEqual(shownWith({ key: "users/2" }), [4])
  })

  it("keep the events that explain something", () => {
    assert.deepStrictEqual(shownWith({ key: "users/2", always: new Set([11]) }), [4, 11])
    assert.deepStrictEqual(shownWith({ only: new Set([2, 7]) }), [2, 7])
  })
})

describe("spans", () => {
  it("are found wherever they begin", () => {
    const spans = new Spans([
      { index: 0, top: 50, bottom: 60 },
      { index: 1, top: 0, bottom: 1000 },
      { index: 2, top: 500, bottom: 510 }
    ])
    assert.deepStrictEqual(spans.within(505, 600).map(({ index }) => index), [1, 2])
    assert.deepStrictEqual(spans.within(1001, 2000), [])
  })
})
