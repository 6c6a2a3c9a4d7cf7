/** Tests the timeline that merges the events of all servers. */
import { assert, it } from "@effect/vitest"
import type { ClusterEvent } from "../../../src/server/ui/Protocol.ts"
import { Timeline } from "../../../src/server/ui/Timeline.ts"

let count = 0

const event = (
  server: string,
  timeMs: number,
  kind: ClusterEvent["kind"],
  term: number,
  more: Partial<ClusterEvent> = {}
): ClusterEvent => ({ id: `${server}-${++count}`, server, timeMs, kind, term, text: `${server} ${kind}`, ...more })

const stopped = { about: "n1", text: "n1, the leader, stopped answering" }

/** The events of n2 and n3 after n1 was killed and, later, started again. */
const failover = [
  event("n2", 100, "Unreachable", 5, stopped),
  event("n3", 110, "Unreachable", 5, stopped),
  event("n2", 300, "LeaderLost", 5, { about: "n1" }),
  event("n3", 320, "LeaderLost", 5, { about: "n1" }),
  event("n2", 400, "Election", 6),
  event("n2", 410, "Leader", 6),
  event("n3", 420, "Leader", 6, { about: "n2" })
]
const back = [
  event("n1", 9000, "Started", 5),
  event("n1", 9100, "Leader", 6, { about: "n2" }),
  event("n2", 9050, "Reachable", 6, { about: "n1" }),
  event("n3", 9060, "Reachable", 6, { about: "n1" })
]

const texts = (events: ReadonlyArray<ClusterEvent>): ReadonlyArray<string> => events.map(({ text }) => text)

it("tells the failure of a leader once, although every server has recorded it", () => {
  const timeline = new Timeline()
  timeline.add([...back, ...failover], 10_000)
  timeline.add(failover, 10_500)
  assert.deepStrictEqual(texts(timeline.since(0)), [
    "n1, the leader, stopped answering",
    "n2 was elected and leads",
    "n1 has started again and is back"
  ])
})

it("replaces a candidate by the leader, and a return by its reason, when events arrive one by one", () => {
  const timeline = new Timeline()
  const shown = new Map<string, string>()
  let sequence = 0
  const [started, ...others] = back
  for (const one of [...failover, ...others, ...(started === undefined ? [] : [started])]) {
    timeline.add([one], one.timeMs)
    for (const { id, text } of timeline.since(sequence)) shown.set(id, text)
    sequence = timeline.sequence
  }
  assert.deepStrictEqual(
    [...shown.values()],
    ["n1, the leader, stopped answering", "n2 was elected and leads", "n1 has started again and is back"]
  )
})

it("says that there is no leader only if that lasts", () => {
  const timeline = new Timeline()
  timeline.add([event("n2", 1000, "LeaderLost", 5)], 1100)
  assert.deepStrictEqual(timeline.since(0), [])
  timeline.add([], 3100)
  assert.deepStrictEqual(texts(timeline.since(0)), ["The cluster has no leader, so writes wait"])
})

it("forgets events after 15 minutes", () => {
  const timeline = new Timeline()
  timeline.add([event("n1", 0, "Snapshot", 5)], 1000)
  timeline.add([], 15 * 60_000)
  assert.deepStrictEqual(timeline.since(0), [])
})
