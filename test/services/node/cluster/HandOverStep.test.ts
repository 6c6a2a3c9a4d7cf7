import { assert, describe, it } from "@effect/vitest"
import { type Facts, type History, step, withRoom } from "../../../../src/services/node/cluster/HandOverStep.ts"
import { leading } from "../../../domain/Changes.ts"

const factsOf = (full: ReadonlyArray<string>, leaderPriority = 0): Facts => {
  const cluster = leading(5, { leaderPriority })
  cluster.run(100)
  const state = cluster.leaderState("n1")
  const nowMs = state.role.progress.get("n2")?.lastContactMs ?? 0
  const applicants = [{ id: "n2", priority: 1, isSteady: true }]
  return { state, nowMs, applicants, hasMemory: (id) => !full.includes(id) }
}

describe("a leader", () => {
  it("without memory hands over to a server with room, but only if a majority has room", () => {
    assert.strictEqual(step({}, { _tag: "FullMemory" }, factsOf(["n1", "n2"]))?.to, "n3")
    assert.isUndefined(step({}, { _tag: "FullMemory" }, factsOf(["n1", "n2", "n3"])))
  })

  it("yields to a higher priority, but not to an equal one or to a server without memory", () => {
    const all = [factsOf([]), factsOf([], 1), factsOf(["n2"])]
    assert.deepEqual(all.map((facts) => step({}, { _tag: "Priority" }, facts)?.to), ["n2", undefined, undefined])
  })

  it("pauses for priority for at most ten minutes, and begins anew after ten calm ones", () => {
    const facts = factsOf([])
    const pauses = [600_000, 1_200_000].map((ms) => {
      const history: History = { Priority: { atMs: facts.nowMs - ms, term: 1, count: 7, pauseMs: 600_000 } }
      return step(history, { _tag: "Priority" }, facts)?.history.Priority?.pauseMs
    })
    assert.deepEqual(pauses, [600_000, 10_000])
  })

  it("begins with the shortest pause again once its disk has had room", () => {
    const facts = factsOf([])
    const full: History = { FullDisk: { atMs: facts.nowMs - 80_000, term: 1, count: 4, pauseMs: 80_000 } }
    const pauses = [full, withRoom(full)].map((history) =>
      step(history, { _tag: "FullDisk", hasReserve: false }, facts)?.history.FullDisk?.pauseMs
    )
    assert.deepEqual(pauses, [160_000, 10_000])
  })

  it("doubles its pause for a server that keeps failing, and still hands over for health", () => {
    const facts = factsOf([])
    const ago = (ms: number): History => ({ Priority: { atMs: facts.nowMs - ms, term: 1, count: 1, pauseMs: 10_000 } })
    const pauses = [9000, 300_000, 4_000_000].map((ms) =>
      step(ago(ms), { _tag: "Priority" }, facts)?.history.Priority?.pauseMs
    )
    assert.deepEqual(pauses, [undefined, 20_000, 10_000])
    assert.isDefined(step(ago(0), { _tag: "SlowDisk" }, facts))
  })
})
