import { assert, describe, it } from "@effect/vitest"
import type { ClusterEvent } from "../../../src/server/ui/Protocol.ts"
import { type Cluster, nothing, receive } from "../../../src/ui/dashboard/state/ClusterMessages.ts"
import { timeMs, up, view } from "../overview/views.ts"

const minuteMs = 60_000

const event = (id: string, atMs: number): ClusterEvent => ({
  id,
  server: "n1",
  timeMs: atMs,
  kind: "Started",
  term: 7,
  index: 1,
  text: `${id} has started`
})

const shown = view([up("n1")])

const message = (event: string, content: unknown) => ({ event, id: undefined, data: JSON.stringify(content) })

const connect = (before: Cluster, events: ReadonlyArray<ClusterEvent>): Cluster =>
  receive(receive(before, message("view", shown)), message("timeline", events))

const ids = ({ events }: Cluster): ReadonlyArray<string> => events.map(({ id }) => id)

describe("ClusterMessages", () => {
  it("forgets the events of an earlier connection, whose cluster may be gone", () => {
    const before = connect(nothing, [event("old", timeMs - minuteMs)])
    assert.deepStrictEqual(ids(connect(before, [event("new", timeMs)])), ["new"])
  })

  it("adds later events, and replaces those with the same id", () => {
    const before = connect(nothing, [event("a", timeMs - 2), event("b", timeMs - 1)])
    const more = message("events", [event("c", timeMs), event("a", timeMs - 2)])
    assert.deepStrictEqual(ids(receive(before, more)), ["a", "b", "c"])
  })

  it("keeps the events of 15 minutes, although the clock of one server is an hour ahead", () => {
    const all = [
      event("late", timeMs - 16 * minuteMs),
      event("recent", timeMs - minuteMs),
      event("ahead", timeMs + 60 * minuteMs)
    ]
    assert.deepStrictEqual(ids(connect(nothing, all)), ["recent", "ahead"])
  })

  it("knows the role of the token", () => {
    assert.strictEqual(receive(nothing, message("access", { role: "read" })).role, "read")
  })

  it("keeps the limits of the token until they change", () => {
    const reach = { prefixes: ["shop/"], databases: [] }
    const limits = { name: "shop", rights: ["write:shop/"], read: reach, write: reach }
    const limited = receive(nothing, message("access", { role: "write", limits }))
    assert.deepStrictEqual(limited.limits, limits)
    assert.strictEqual(receive(limited, message("access", { role: "write", limits })).limits, limited.limits)
    assert.isUndefined(receive(limited, message("access", { role: "write" })).limits)
  })
})
