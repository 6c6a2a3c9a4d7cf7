import { assert, describe, it } from "@effect/vitest"
import { ofVoters } from "../../src/domain/Configuration.ts"
import type { Payload, Sequenced } from "../../src/domain/Entry.ts"
import { ticked } from "../../src/domain/Event.ts"
import type { NodeState } from "../../src/domain/NodeState.ts"
import * as Session from "../../src/domain/Session.ts"
import { node, randomBelow, received, stepped } from "./Given.ts"

const opening = (timeMs = 0, limits = {}): Extract<Payload, { readonly _tag: "OpenSession" }> => ({
  _tag: "OpenSession",
  timeMs,
  sessionsMax: 3,
  timeoutMs: 1000,
  ...limits
})

const numbered = (session: number, sequence: number, firstUnanswered = 1): Sequenced => ({
  session,
  sequence,
  firstUnanswered
})

const result = (n: number) => Uint8Array.of(n)

/** Executes a command as the apply loop does. Returns its result, or "expired". */
const apply = (sessions: Session.Sessions, sequenced: Sequenced, value: number, timeMs = 0) => {
  const answer = sessions.admit(sequenced, timeMs, 0)
  if (answer === "Expired") return "expired"
  if (typeof answer !== "number") return answer[0]
  sessions.keep(sequenced, result(value))
  return value
}

describe("thesis §6.3, rule R4: a command of a session", () => {
  it("is executed once; a retry gets the first answer", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    assert.deepEqual([apply(sessions, numbered(5, 1), 10), apply(sessions, numbered(5, 1), 20)], [10, 10])
    assert.strictEqual(apply(sessions, numbered(5, 2), 30), 30)
    assert.strictEqual(apply(sessions, numbered(5, 1), 40), 10, "several may be under way")
  })

  it("is executed in whatever order the numbers arrive", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    assert.deepEqual([3, 1, 2, 1, 3].map((n, i) => apply(sessions, numbered(5, n), i)), [0, 1, 2, 1, 0])
  })

  it("is not the same as a command of another session with the same number", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    sessions.open(6, opening())
    assert.deepEqual([apply(sessions, numbered(5, 1), 1), apply(sessions, numbered(6, 1), 2)], [1, 2])
  })

  it("is not executed again after its client has seen the answer and the answer was dropped", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    for (const n of [1, 2, 3]) apply(sessions, numbered(5, n), n)
    apply(sessions, numbered(5, 4, 3), 4)
    assert.deepEqual(sessions.save().sessions[0]?.answers.map(({ sequence }) => sequence), [3, 4])
    assert.deepEqual([apply(sessions, numbered(5, 2), 9), apply(sessions, numbered(5, 3), 9)], ["expired", 3])
  })

  it("is not executed if it is more than the window behind the latest, whatever the client reports as seen", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    apply(sessions, numbered(5, 1), 1)
    apply(sessions, numbered(5, Session.answersMax), 2)
    assert.strictEqual(apply(sessions, numbered(5, 1), 9), 1)
    apply(sessions, numbered(5, Session.answersMax + 1), 3)
    assert.strictEqual(apply(sessions, numbered(5, 1), 9), "expired")
    assert.strictEqual(apply(sessions, numbered(5, 2), 4), 4)
  })

  it("keeps its answer even if its client claims to have seen that answer already", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    assert.deepEqual([apply(sessions, numbered(5, 1, 99), 1), apply(sessions, numbered(5, 1, 99), 2)], [1, 1])
  })
})

describe("thesis §6.3, rule R5: the log decides when sessions expire", () => {
  it("sessions expire by the leaders' timestamps alone, and their commands are never executed as new", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening(100))
    assert.strictEqual(apply(sessions, numbered(5, 1), 1, 1100), 1)
    assert.strictEqual(apply(sessions, numbered(5, 2), 2, 2100), 2, "used within its time")
    sessions.open(6, opening(3101))
    assert.strictEqual(apply(sessions, numbered(5, 3), 3, 3101), "expired")
    assert.strictEqual(apply(sessions, numbered(5, 1), 3, 3101), "expired")
  })

  it("an earlier timestamp from a leader does not move the time back", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening(5000))
    apply(sessions, numbered(5, 1), 1, 10)
    assert.strictEqual(sessions.timeMs, 5000)
    assert.strictEqual(apply(sessions, numbered(5, 2), 2, 6000), 2)
  })

  it("the least recently used session expires first if there are more than the logged limit", () => {
    const sessions = new Session.Sessions()
    for (const id of [5, 6, 7]) sessions.open(id, opening())
    apply(sessions, numbered(5, 1), 1)
    sessions.open(8, opening())
    assert.deepEqual(sessions.save().sessions.map(({ id }) => id), [7, 5, 8])
    sessions.open(9, opening(0, { sessionsMax: 1 }))
    assert.deepEqual(sessions.save().sessions.map(({ id }) => id), [9])
  })

  it("a session that was never opened counts as expired", () => {
    assert.strictEqual(apply(new Session.Sessions(), numbered(5, 1), 1), "expired")
  })
})

describe("the size of the session table", () => {
  const MiB = 1 << 20
  const keep = (sessions: Session.Sessions, sequenced: Sequenced, bytes: number) => {
    const answer = sessions.admit(sequenced, 0, 0)
    if (answer !== 0) return answer === "Expired" ? answer : "Answered"
    sessions.keep(sequenced, new Uint8Array(bytes))
    return "Execute"
  }
  const numbersOf = (sessions: Session.Sessions) => sessions.save().sessions[0]?.answers.map(({ sequence }) => sequence)

  it("is bounded for one session: its lowest numbers are dropped, and their commands are not executed again", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    for (let n = 1; n <= 20; n++) keep(sessions, numbered(5, n), MiB)
    sessions.trim()
    assert.deepEqual(numbersOf(sessions), Array.from({ length: 15 }, (_, i) => 6 + i))
    assert.deepEqual([keep(sessions, numbered(5, 5), 1), keep(sessions, numbered(5, 6), 1)], ["Expired", "Answered"])
  })

  it("is bounded by dropping the lowest numbers, in whatever order they arrived", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    for (const n of [20, 3, 1, 2]) keep(sessions, numbered(5, n), 5 * MiB)
    sessions.trim()
    assert.deepEqual(numbersOf(sessions), [2, 3, 20])
  })

  it("may exceed its bound for the latest answer, which is always kept", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    keep(sessions, numbered(5, 1), 1)
    keep(sessions, numbered(5, 2), Session.tableBytesMax + 1)
    sessions.trim()
    assert.deepEqual(numbersOf(sessions), [2])
  })

  it("is bounded for all sessions: the least recently used ones are dropped", () => {
    const sessions = new Session.Sessions()
    for (let id = 1; id <= 6; id++) {
      sessions.open(id, opening(0, { sessionsMax: 10 }))
      for (let n = 1; n <= 12; n++) keep(sessions, numbered(id, n), MiB)
    }
    sessions.trim()
    assert.deepEqual(sessions.save().sessions.map(({ id }) => id), [2, 3, 4, 5, 6])
    // A table from a snapshot counts in the same way.
    const copy = new Session.Sessions(sessions.save())
    for (const table of [sessions, copy]) {
      for (const id of [4, 5]) keep(table, numbered(id, 13), 3 * MiB)
      table.trim()
    }
    assert.deepEqual(copy.save().sessions.map(({ id }) => id), sessions.save().sessions.map(({ id }) => id))
    assert.deepEqual(copy.save().sessions.map(({ id }) => id), [3, 6, 4, 5])
  })

  it("may exceed its bound between two checks without changing which commands are admitted", () => {
    const sessions = new Session.Sessions()
    for (const id of [5, 6]) sessions.open(id, opening())
    for (let n = 1; n <= 80; n++) assert.strictEqual(keep(sessions, numbered(5, n), MiB), "Execute")
    assert.strictEqual(keep(sessions, numbered(5, 1), 1), "Answered")
    assert.strictEqual(keep(sessions, numbered(6, 1), 1), "Execute")
  })

  it("is reduced without changing a copy that was captured for a snapshot", () => {
    const sessions = new Session.Sessions()
    sessions.open(5, opening())
    for (let n = 1; n <= 20; n++) keep(sessions, numbered(5, n), MiB)
    const captured = sessions.capture()
    sessions.trim()
    assert.strictEqual([...captured.sessions()][0]?.answers.length, 20)
    assert.strictEqual(numbersOf(sessions)?.length, 15)
  })
})

describe("a session table that was captured for a snapshot", () => {
  it("does not change when its sessions change later", () => {
    const sessions = new Session.Sessions()
    for (const id of [5, 6]) sessions.open(id, opening())
    apply(sessions, numbered(5, 1), 1)
    const captured = sessions.capture()
    const before = sessions.save()
    apply(sessions, numbered(5, 2, 2), 2)
    apply(sessions, numbered(6, 1), 3)
    sessions.open(7, opening(5000))
    assert.deepEqual([...captured.sessions()], before.sessions)
    assert.strictEqual(captured.count, 2)
    assert.deepEqual(sessions.save().sessions.map(({ id }) => id), [7])
  })
})

describe("thesis §6.3, rule R5: the log time", () => {
  /** Makes `n1` lead at `nowMs`. It is the only voter. */
  const elected = (before: NodeState, nowMs: number): NodeState => {
    const candidate = stepped(before, ticked, nowMs).state
    const message = { _tag: "RequestVoteResponse", term: candidate.term, voteGranted: true } as const
    return stepped(candidate, received("n1", message), nowMs).state
  }
  const started = (nowMs: number) => node({ configuration: ofVoters(["n1"]), nowMs })
  const stampOf = (leader: NodeState, nowMs: number): number | undefined => {
    const { commands } = stepped(leader, { _tag: "OpenSession", requestId: 1 }, nowMs)
    const payload = commands.find((command) => command._tag === "Persist")?.write.entries[0]?.payload
    return payload?._tag === "OpenSession" ? payload.timeMs : undefined
  }
  const applied = (state: NodeState, logTimeMs: number, nowMs: number): NodeState => {
    const matched = { _tag: "Matched", matchIndex: state.log.lastIndex } as const
    const message = { _tag: "AppendEntriesResponse", term: state.term, round: 0, result: matched } as const
    const committed = stepped(state, received("n1", message), nowMs).state
    return stepped(committed, { _tag: "Applied", index: committed.commitIndex, logTimeMs }, nowMs).state
  }

  it("advances with the leader's clock, whatever time that clock shows", () => {
    const leader = elected(started(1_000_000), 1_001_000)
    assert.strictEqual(stampOf(leader, 1_001_000), 0)
    assert.strictEqual(stampOf(leader, 1_001_250.7), 250)
    assert.strictEqual(stampOf(leader, 1_000_500), 0, "never back")
  })

  it("continues from the applied timestamps if these are ahead", () => {
    const leader = applied(elected(started(0), 1000), 50_000, 1010)
    assert.strictEqual(stampOf(leader, 1015), 50_005)
    assert.strictEqual(stampOf(applied(leader, 50_001, 1015), 1020), 50_010, "its own stamps come back to it late")
  })

  it("continues from the applied timestamps when a server leads again", () => {
    const leader = applied(elected(started(0), 1000), 3000, 4000)
    const stale = { _tag: "RequestVote", term: leader.term + 5, last: { term: 0, index: 0 }, isTransfer: true } as const
    const deposed = stepped(leader, received("n2", stale), 4010).state
    assert.strictEqual(deposed.role._tag, "Follower")
    const again = elected(deposed, 9000)
    assert.strictEqual(stampOf(again, 9100), 3100)
  })
})

describe("a session table that was restored from a snapshot", () => {
  it("behaves like the original table", () => {
    const original = new Session.Sessions()
    const below = randomBelow(1)
    let copy = new Session.Sessions()
    for (let i = 0; i < 3000; i++) {
      const timeMs = i * 20 + below(200)
      if (below(20) === 0) {
        for (const sessions of [original, copy]) sessions.open(i, opening(timeMs, { sessionsMax: 10, timeoutMs: 3000 }))
        continue
      }
      const open = original.save().sessions
      const session = open[below(Math.max(1, open.length))]?.id ?? below(3000)
      const sequenced = numbered(session, 1 + below(30), 1 + below(10))
      assert.strictEqual(apply(original, sequenced, i % 256, timeMs), apply(copy, sequenced, i % 256, timeMs), `${i}`)
      if (below(10) === 0) copy = new Session.Sessions(original.save())
    }
    assert.deepEqual(copy.save(), original.save())
    assert.isAbove(original.size, 1)
  })
})
