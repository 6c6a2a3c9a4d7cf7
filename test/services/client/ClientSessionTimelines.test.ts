/**
 * Tests a client whose cluster is replaced by another one that gives the same numbers to sessions.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import type { Connection } from "../../../src/services/client/Connection.ts"
import { Lost, make } from "../../../src/services/RaftClient.ts"
import type { ServerStatus } from "../../../src/services/status/ServerStatus.ts"
import { silent } from "../../layers/scriptedServers.ts"

/** Makes a connection to a server that calls every session 7, and records what it gets. */
const serverOf = (timeline: string | undefined) => {
  const events: Array<string> = []
  const status = { clusterId: "c", members: [], ...(timeline === undefined ? {} : { timeline }) }
  const connection: Connection = {
    ...silent,
    status: Effect.sync(() => status as unknown as ServerStatus),
    openSession: Effect.sync(() => {
      events.push("open")
      return 7
    }),
    propose: (asked) =>
      Effect.sync(() =>
        asked.map(({ command, sequenced }) => {
          events.push(`${new TextDecoder().decode(command)} as ${sequenced?.sequence}`)
          return Exit.succeed(command)
        })
      )
  }
  return { connection, events }
}

/** Writes a and b to the first server, and c and d to the second one, which has replaced it. */
const written = Effect.fnUntraced(function*(before: string | undefined, after: string | undefined) {
  const first = serverOf(before)
  const second = serverOf(after)
  let isReplaced = false
  const lost = Effect.fail(new Lost({ reason: "closed" }))
  const old: Connection = {
    ...first.connection,
    propose: (asked) => isReplaced ? lost : first.connection.propose(asked)
  }
  const client = yield* make(
    { endpoints: ["a"], backoffMsMin: 0 },
    () => Effect.sync(() => isReplaced ? second.connection : old)
  )
  for (const text of ["a", "b", "c", "d"]) {
    isReplaced = text >= "c"
    yield* client.propose(new TextEncoder().encode(text))
    // The client asks for the status after an answer.
    yield* TestClock.adjust(1)
  }
  assert.deepStrictEqual(first.events, ["open", "a as 1", "b as 2"])
  return second.events
})

describe("a client in a session", () => {
  it.effect("opens another one for a cluster with another timeline", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* written("t1", "t2"), ["open", "c as 1", "d as 2"])
    }))

  it.effect("keeps it at other servers of the same timeline, and at those that tell none", () =>
    Effect.gen(function*() {
      for (const [before, after] of [["t1", "t1"], ["t1", undefined], [undefined, "t1"]]) {
        assert.deepStrictEqual(yield* written(before, after), ["c as 3", "d as 4"])
      }
    }))
})
