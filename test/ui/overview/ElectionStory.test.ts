import { assert, describe, it } from "@effect/vitest"
import type { ClusterEvent } from "../../../src/server/ui/Protocol.ts"
import { tell } from "../../../src/ui/dashboard/overview/ElectionStory.ts"
import { findGaps, findOutages, findReigns } from "../../../src/ui/dashboard/overview/History.ts"
import { down, timeMs, up, view } from "./views.ts"

let last = 0

const event = (
  agoMs: number,
  kind: ClusterEvent["kind"],
  server: string,
  term: number,
  about?: string
): ClusterEvent => ({
  id: String(++last),
  server,
  timeMs: timeMs - agoMs,
  kind,
  term,
  text: `${about ?? server}: ${kind}`,
  ...(about === undefined ? {} : { about })
})

/** The leader n1 is killed. Both others notice, and n2 takes over after 300 ms. */
const killed = [
  event(60_000, "Leader", "n1", 7),
  event(20_000, "LeaderLost", "n3", 7, "n1"),
  event(19_990, "LeaderLost", "n2", 7, "n1"),
  event(19_800, "Election", "n2", 8),
  event(19_700, "Leader", "n2", 8),
  event(19_500, "Unreachable", "n2", 8, "n1"),
  event(19_400, "Unreachable", "n3", 8, "n1")
]

const afterwards = view([down("n1", 20_000), up("n2"), up("n3")], "n2")

describe("the history of leaders", () => {
  it("has each leader from its election until its loss", () => {
    assert.deepStrictEqual(findReigns(killed, afterwards), [
      { server: "n1", term: 7, fromMs: timeMs - 60_000, toMs: timeMs - 20_000, isOver: true },
      { server: "n2", term: 8, fromMs: timeMs - 19_700, toMs: timeMs, isOver: false }
    ])
  })

  it("has leaders that were elected before the first event", () => {
    assert.deepStrictEqual(findReigns([], view([up("n1"), up("n2")])), [
      { server: "n1", term: 8, fromMs: -Infinity, toMs: timeMs, isOver: false }
    ])
    assert.deepStrictEqual(findReigns(killed.slice(1), afterwards).map(({ server }) => server), ["n1", "n2"])
  })

  it("has the time without a leader", () => {
    assert.deepStrictEqual(findGaps(findReigns(killed, afterwards), afterwards), [
      { fromMs: timeMs - 20_000, toMs: timeMs - 19_700 }
    ])
    const lost = view([down("n1", 20_000), down("n2", 20_000), up("n3")], null)
    assert.deepStrictEqual(findGaps(findReigns(killed.slice(0, 3), lost), lost), [
      { fromMs: timeMs - 20_000, toMs: timeMs }
    ])
  })

  it("has an outage until the server answers again", () => {
    assert.deepStrictEqual(findOutages(killed, afterwards), [
      { server: "n1", fromMs: timeMs - 19_500, toMs: timeMs }
    ])
    const back = [...killed, event(9500, "Started", "n1", 8), event(9400, "Reachable", "n2", 8, "n1")]
    assert.deepStrictEqual(findOutages(back, view([up("n1"), up("n2"), up("n3")], "n2")), [
      { server: "n1", fromMs: timeMs - 19_500, toMs: timeMs - 9500 }
    ])
  })
})

describe("the story of a failover", () => {
  it("says why another server leads, how long writes waited, and that nothing is lost", () => {
    const change = tell(killed, afterwards).find(({ text }) => text === "n2: Leader")
    assert.strictEqual(
      change?.why,
      "n1 led before and stopped answering, so the others chose n2. Writes had to wait for about 300 ms. Nothing that was saved is lost, because the other servers have it too. n1 is still down; once it runs again, it catches up by itself."
    )
  })

  it("says that the former leader is back", () => {
    const events = [...killed, event(9500, "Started", "n1", 8)]
    const change = tell(events, view([up("n1"), up("n2"), up("n3")], "n2")).find(({ text }) => text === "n2: Leader")
    assert.include(change?.why, "n1 came back after 10 s and caught up.")
  })

  it("doesn't call a leader that handed over down", () => {
    const events = [event(60_000, "Leader", "n1", 7), event(5000, "Leader", "n2", 8)]
    const [change] = tell(events, view([up("n1"), up("n2"), up("n3")], "n2"))
    assert.include(change?.why, "n1 led before and still runs.")
  })

  it("says what a lost majority means", () => {
    const events = [event(60_000, "Leader", "n1", 7), event(5000, "LeaderLost", "n3", 7, "n1")]
    const [loss] = tell(events, view([down("n1", 5000), down("n2", 5000), up("n3")], null))
    assert.include(loss?.why, "Nobody can write until more than half of the servers run")
  })

  it("combines reports of the same event, latest first", () => {
    const elections = [4000, 3000, 2000].map((agoMs) => event(agoMs, "Election", "n3", 9))
    assert.deepStrictEqual(tell([...killed, ...elections], afterwards).map(({ text }) => text), [
      "n3: Election (3 times)",
      "n1: Unreachable",
      "n2: Leader",
      "n2: Election",
      "n1: LeaderLost",
      "n1: Leader"
    ])
  })

  it("shows each change of the members once, also if the new server reports it later", () => {
    const changed = (agoMs: number, server: string, text: string): ClusterEvent => ({
      ...event(agoMs, "Members", server, 8),
      text
    })
    const lines = tell([
      changed(30_000, "n1", "n4 joined, and does not vote yet"),
      changed(11_000, "n4", "n4 joined, and does not vote yet"),
      changed(10_500, "n1", "n4 votes now"),
      changed(9000, "n1", "n4 was removed from the cluster")
    ], view([up("n1"), up("n2"), up("n3")]))
    assert.deepStrictEqual(lines.map(({ text }) => text), [
      "n4 was removed from the cluster",
      "n4 votes now",
      "n4 joined, and does not vote yet"
    ])
  })
})
