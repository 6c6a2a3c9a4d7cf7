import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as LeaderReport from "../../../src/server/background/LeaderReport.ts"
import type { Status } from "../../../src/services/RaftNode.ts"
import { LeaderlessClock } from "../../../src/services/status/LeaderlessClock.ts"
import type { Contact, ContactProblem } from "../../../src/services/Transport.ts"
import * as FakeNode from "../../layers/fakeNode.ts"
import { withLog } from "../../layers/peerNode.ts"

const peer = (id: string, problem?: ContactProblem): Contact => ({
  id,
  problem,
  reason: problem,
  ageMs: undefined,
  roundTripMs: undefined
})

/** Watches n1, one of three voters, which has just started. */
const watched = Effect.fnUntraced(function*(fields: Partial<Status>) {
  const clock = yield* Clock.Clock
  const leaderless = new LeaderlessClock(() => clock.currentTimeMillisUnsafe())
  const base: Status = {
    ...FakeNode.make("n1").status,
    configuration: Configuration.ofVoters(["n1", "n2", "n3"]),
    role: "Follower",
    leaderId: undefined,
    ...fields
  }
  const status = Effect.sync((): Status => ({ ...base, leaderless: leaderless.gap() }))
  yield* LeaderReport.watch({ status }, (id) => `http://${id}:7101`)
  return leaderless
})

describe("a server without a leader", () => {
  it.effect("warns after a few seconds and at growing intervals, and names the missing servers and what to do", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const peers = [peer("n2", "ConnectionRefused"), peer("n3", "Silent")]
        const leaderless = yield* watched({ peers, lastLogIndex: 7 })
        yield* TestClock.adjust("4 seconds")
        assert.strictEqual(yield* Queue.size(lines), 0)
        yield* TestClock.adjust("56 seconds")
        const said = yield* Queue.takeAll(lines)
        assert.deepStrictEqual(said[0], {
          level: "Warn",
          text:
            "no leader for 5 s: 1 of 3 voters reachable, n2 (http://n2:7101) refused the connection, n3 (http://n3:7101) did not answer. "
            + "A leader needs 2 of n1, n2 and n3: start the servers that are down, and check the addresses in --peer",
          annotations: { node: "n1" }
        })
        assert.deepStrictEqual(said.map(({ text }) => text.split(":")[0]), [
          "no leader for 5 s",
          "no leader for 10 s",
          "no leader for 20 s",
          "no leader for 40 s"
        ])
        leaderless.led("n2")
        yield* TestClock.adjust("100 millis")
        leaderless.led(undefined)
        yield* TestClock.adjust("4 seconds")
        assert.strictEqual(yield* Queue.size(lines), 0)
        yield* TestClock.adjust("2 seconds")
        assert.include((yield* Queue.take(lines)).text, "no leader for 5.9 s")
      })
    ))

  it.effect("says that a new cluster first waits for all of its voters", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        yield* watched({ peers: [peer("n2"), peer("n3", "ConnectionRefused")] })
        yield* TestClock.adjust("5 seconds")
        const { text } = yield* Queue.take(lines)
        assert.include(text, "2 of 3 voters reachable, n3 (http://n3:7101) refused the connection")
        assert.include(text, "A new cluster needs every server of its list, and waits for n3")
      })
    ))

  it.effect("says nothing more if it has stopped, or is no member", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        yield* watched({ isStopped: true })
        yield* watched({ configuration: Configuration.unknown })
        yield* TestClock.adjust("1 minute")
        assert.strictEqual(yield* Queue.size(lines), 0)
      })
    ))
})
