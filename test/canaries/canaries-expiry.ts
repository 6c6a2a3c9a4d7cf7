/**
 * The end of sessions (thesis §6.3, rule R5): bugs that expire sessions too late, too early or by a
 * time that is not in the log.
 */
import type { Canary } from "./canaries.ts"

const sessions = "src/domain/Session.ts"
const content = "src/services/snapshot-content/SessionContent.ts"
const directed = "test/domain/Session.test.ts"

export const canaries: ReadonlyArray<Canary> = [
  {
    id: "R5a",
    rule: "R5",
    bug: "a command of an expired session is executed as a new one",
    file: sessions,
    find: `    const session = this.#use(id)
    if (session === undefined) return "Expired"`,
    replace: `    const session = this.#use(id)
    if (session === undefined) return position`,
    caughtBy: "simulation",
    property: /^a command of a session is executed once, and never after the session has expired \(R4, R5\)/
  },
  {
    id: "R5b",
    rule: "R5",
    bug: "a leader stamps entries with its own clock and ignores the log's time",
    file: "src/domain/Proposing.ts",
    find: "Math.floor(logTime.ms + Math.max(0, nowMs - logTime.atMs))",
    replace: "Math.floor(Math.max(0 * logTime.ms, nowMs))",
    caughtBy: "simulation",
    property: /^the log's time continues at the pace of its leader's clock \(R5\)/
  },
  {
    id: "R5c",
    rule: "R5",
    bug: "the log's time stands still during a leadership",
    file: "src/domain/Proposing.ts",
    find: "Math.max(0, nowMs - logTime.atMs)",
    replace: "Math.min(0, nowMs - logTime.atMs)",
    caughtBy: "simulation",
    property: /^the log's time continues at the pace of its leader's clock \(R5\)/
  },
  {
    id: "R5d",
    rule: "R5",
    bug: "a new leader starts a new time instead of continuing the log's time",
    file: "src/domain/RoleChange.ts",
    find: "logTime: { ...state.logTime, ms: state.logTime.appliedMs, atMs: turn.nowMs }",
    replace: "logTime: { ...state.logTime, ms: 0, atMs: turn.nowMs }",
    caughtBy: "simulation",
    property: /^the log's time continues at the pace of its leader's clock \(R5\)/
  },
  {
    id: "R5e",
    rule: "R5",
    bug: "the log's time goes back if a leader's stamps do",
    file: sessions,
    find: "this.#timeMs = Math.max(this.#timeMs, timeMs)",
    replace: "this.#timeMs = timeMs",
    caughtBy: "simulation",
    property: /^(?:a snapshot has the sessions|the log's time continues)/
  },
  {
    id: "R5f",
    rule: "R5",
    bug: "sessions never expire by time",
    file: sessions,
    find: "- lastUsedMs > this.#timeoutMs",
    replace: "- lastUsedMs > this.#timeoutMs * 1e9",
    caughtBy: "simulation",
    property: /^(?:a command of a session is executed once|a snapshot has the sessions)/
  },
  {
    id: "R5g",
    rule: "R5",
    bug: "the number of sessions has no limit",
    file: sessions,
    find: "this.#evict(() => this.#sessions.size > opening.sessionsMax)",
    replace: "",
    caughtBy: "simulation",
    property: /^(?:a command of a session is executed once|a snapshot has the sessions)/
  },
  {
    id: "R5h",
    rule: "R5",
    bug: "a server uses its own session limit instead of the one in the log",
    file: sessions,
    find: "this.#evict(() => this.#sessions.size > opening.sessionsMax)",
    replace: "this.#evict(() => this.#sessions.size > 3)",
    caughtBy: "simulation",
    property: /^(?:a command of a session is executed once|a snapshot has the sessions|entries are applied in order)/
  },
  {
    id: "R5i",
    rule: "R5",
    bug: "the oldest session is evicted instead of the least recently used one",
    file: sessions,
    find: "    if (session !== this.#sessions.last) this.#sessions.moveToEnd(id)\n",
    replace: "",
    caughtBy: "tests",
    tests: [directed],
    property: /the least recently used session expires first/
  },
  {
    id: "R5j",
    rule: "R5",
    bug: "a session expires one millisecond too early",
    file: sessions,
    find: "- lastUsedMs > this.#timeoutMs",
    replace: "- lastUsedMs >= this.#timeoutMs",
    caughtBy: "tests",
    tests: [directed],
    property: /sessions expire by the leaders' timestamps alone/
  },
  {
    id: "R5k",
    rule: "R5",
    bug: "the log's time advances only when a session is opened",
    file: sessions,
    find: "    this.#passTime(timeMs)\n    const session = this.#use(id)",
    replace: "    const session = this.#use(id)",
    caughtBy: "simulation",
    property: /^(?:a command of a session is executed once|a snapshot has the sessions|the log's time continues)/
  },
  {
    id: "R5l",
    rule: "R5",
    bug: "using a session does not extend it",
    file: sessions,
    find: "    session.lastUsedMs = this.#timeMs\n",
    replace: "",
    caughtBy: "simulation",
    property: /^(?:a snapshot has the sessions|entries are applied in order)/
  },
  {
    id: "R5m",
    rule: "R5",
    bug: "a snapshot does not contain the log's time",
    file: content,
    find: "writeU48(view, at + 1, timeMs)",
    replace: "writeU48(view, at + 1, 0 * timeMs)",
    caughtBy: "simulation",
    property: /^a snapshot has the sessions that follow from the log \(R5\)/
  },
  {
    id: "R5n",
    rule: "R5",
    bug: "a snapshot does not contain the session timeout",
    file: content,
    find: "writeU48(view, at + 7, timeoutMs)",
    replace: "writeU48(view, at + 7, 0 * timeoutMs)",
    caughtBy: "simulation",
    property: /^a snapshot has the sessions that follow from the log \(R5\)/
  },
  {
    id: "R5o",
    rule: "R5",
    bug: "a restarted server resets the log's time",
    file: "src/services/node/recovery/NodeRecovery.ts",
    find: "const logTimeMs = restored.sessions.timeMs",
    replace: "const logTimeMs = 0 * restored.sessions.timeMs",
    caughtBy: "simulation",
    property: /^the log's time continues at the pace of its leader's clock \(R5\)/
  },
  {
    id: "R5p",
    rule: "R5",
    bug: "a session gets the index of the entry before the one that opened it",
    file: "src/services/node/waiting/PendingRequests.ts",
    find: "Exit.succeed(entry.index)",
    replace: "Exit.succeed(entry.index - 1)",
    caughtBy: "simulation",
    property: /^a session is named by the entry that opened it \(R5\)/
  }
]
