import { assert, describe, it } from "@effect/vitest"
import type { Entry, Payload } from "../../../../src/domain/Entry.ts"
import { type Saved, Sessions } from "../../../../src/domain/Session.ts"
import { unreadable } from "../../../../src/services/machine/encoding/Reply.ts"
import { Batch, entriesMaxAfter } from "../../../../src/services/node/apply/EntryBatch.ts"
import type { Outcome } from "../../../../src/services/node/waiting/PendingRequests.ts"
import { randomBelow } from "../../../domain/Given.ts"
import { PlainSessions } from "./plainSessions.ts"

type Below = (limit: number) => number

const memory = new Uint8Array(8 << 20)

/** A result begins at the index of its entry, and its command is its size in MiB. */
const resultOf = (index: number, [mib = 0]: Uint8Array): Uint8Array => memory.subarray(index, index + 1 + (mib << 20))

const nameOf = (outcome: Outcome): number | string | undefined =>
  outcome === unreadable ? "unreadable" : typeof outcome === "object" ? outcome.byteOffset : outcome

const isTooNew = ([mib]: Uint8Array): boolean => mib === 5

const textOf = ({ sessions, timeMs, timeoutMs }: Saved): string =>
  JSON.stringify({ timeMs, timeoutMs, sessions }, (key, value) => key === "result" ? nameOf(value) : value)

const apply = (sessions: Sessions, entries: ReadonlyArray<Entry>) => {
  const batch = new Batch(entries, sessions, isTooNew)
  batch.executed(batch.commands.map(({ command, index }) => resultOf(index, command)))
  const outcomes: Array<Outcome> = []
  batch.answer({ applied: (_, outcome) => void outcomes.push(outcome) }, 0)
  return { executed: batch.commands.map(({ index }) => index), outcomes: outcomes.map(nameOf) }
}

const applyPlainly = (model: PlainSessions, entries: ReadonlyArray<Entry>): ReturnType<typeof apply> => {
  const executed: Array<number> = []
  const outcomes = entries.map((entry) =>
    model.apply(entry, (command) => {
      if (isTooNew(command)) return unreadable
      executed.push(entry.index)
      return resultOf(entry.index, command)
    })
  )
  return { executed, outcomes: outcomes.map(nameOf) }
}

const logOf = (payloads: ReadonlyArray<Payload>): ReadonlyArray<Entry> =>
  payloads.map((payload, at) => ({ term: 1, index: at + 1, payload }))

/** Returns runs of commands that overlap, leave gaps and come late, between other entries. */
const generate = (below: Below): ReadonlyArray<Entry> => {
  const payloads: Array<Payload> = []
  const clients: Array<{ readonly session: number; next: number }> = []
  while (payloads.length < 1100) {
    const timeMs = payloads.length + below(50)
    const client = clients.at(-1 - below(8))
    if (client === undefined || below(20) === 0) {
      payloads.push({ _tag: "OpenSession", timeMs, sessionsMax: 6 + below(6), timeoutMs: 100 + below(400) })
      clients.push({ session: payloads.length, next: 1 })
      continue
    }
    if (below(4) === 0) payloads.push({ _tag: "Noop" }, { _tag: "Command", bytes: Uint8Array.of(below(6)) })
    const gap = [1020, 2 ** 40][below(40)] ?? 0
    client.next = Math.max(1, client.next + gap + 3 - below(12))
    const firstUnanswered = below(3) === 0 ? Math.max(1, client.next + 3 - below(20)) : 1
    for (let left = below(16); left >= 0; left--) {
      const sequenced = { session: client.session, sequence: client.next++, firstUnanswered }
      payloads.push({ _tag: "SessionCommand", timeMs, sequenced, bytes: Uint8Array.of(below(6)) })
    }
  }
  return logOf(payloads)
}

const opening: Payload = { _tag: "OpenSession", timeMs: 0, sessionsMax: 1, timeoutMs: 1000 }

const numbered = (sequence: number, firstUnanswered = 1): Payload => ({
  _tag: "SessionCommand",
  timeMs: 0,
  sequenced: { session: 1, sequence, firstUnanswered },
  bytes: Uint8Array.of(0)
})

describe("a batch of entries", () => {
  it("executes only new commands when it is partly retried, and repeats the first answers", () => {
    const sessions = new Sessions()
    const log = logOf([opening, ...[1, 2, 2, 3, 4, 3, 1, 5].map((sequence) => numbered(sequence))])
    apply(sessions, log.slice(0, 3))
    assert.deepStrictEqual(apply(sessions, log.slice(3)), { executed: [5, 6, 9], outcomes: [3, 5, 6, 5, 2, 9] })
  })

  it("answers a command whose answer a later command removes from the table", () => {
    const sessions = new Sessions()
    const { outcomes } = apply(sessions, logOf([opening, numbered(1), numbered(1), numbered(2, 2), numbered(1)]))
    assert.deepStrictEqual(outcomes, [undefined, 2, 2, 4, "SessionExpired"])
    assert.deepStrictEqual(sessions.save().sessions[0]?.answers.map(({ sequence }) => sequence), [2])
  })

  it("has the results and the table of a plain model, however the log is cut", () => {
    const seen: Array<string> = []
    for (let seed = 1; seed <= 30; seed++) {
      const below = randomBelow(seed)
      const log = generate(below)
      const model = new PlainSessions()
      let sessions = new Sessions()
      let earlier = { captured: sessions.capture(), text: textOf(model.save()) }
      for (let last = 0; last < log.length;) {
        const entries = log.slice(last, last + Math.min(1 + below(2 ** below(10)), entriesMaxAfter(last)))
        last += entries.length
        const where = `seed ${seed}, entry ${last}`
        assert.deepStrictEqual(apply(sessions, entries), applyPlainly(model, entries), where)
        if (below(2) === 0 && last < log.length) continue
        const { captured, text } = earlier
        assert.strictEqual(textOf({ ...captured, sessions: [...captured.sessions()] }), text, where)
        earlier = { captured: sessions.capture(), text: textOf(model.save()) }
        assert.strictEqual(textOf(sessions.save()), earlier.text, where)
        if (below(5) === 0) sessions = new Sessions(sessions.save())
      }
      seen.push(...model.seen)
    }
    assert.includeMembers(seen, ["new", "retry", "timeout", "large session", "large table"])
  })
})
