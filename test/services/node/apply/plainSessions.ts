/** A plain model of the table of sessions, which applies one entry at a time and caches nothing. */
import type { Entry, Sequenced } from "../../../../src/domain/Entry.ts"
import type { Saved } from "../../../../src/domain/Session.ts"
import type { Outcome } from "../../../../src/services/node/waiting/PendingRequests.ts"

interface Session {
  readonly id: number
  lastUsedMs: number
  firstKept: number
  answers: ReadonlyArray<{ readonly sequence: number; readonly result: Uint8Array }>
}

const bytesOf = (sessions: ReadonlyArray<Session>): number =>
  sessions.flatMap(({ answers }) => answers).reduce((sum, { result }) => sum + 64 + result.length, 0)

const forget = (session: Session, below: number): void => {
  session.firstKept = Math.max(session.firstKept, below)
  session.answers = session.answers.filter(({ sequence }) => sequence >= session.firstKept)
}

/** The limits are repeated here, because released servers compute with them. */
export class PlainSessions {
  /** The rules that have applied so far. */
  readonly seen = new Set<string>()
  #sessions: Array<Session> = []
  #timeMs = 0
  #timeoutMs = 0

  apply({ index, payload }: Entry, execute: (command: Uint8Array) => Uint8Array): Outcome {
    let outcome: Outcome
    if (payload._tag === "Command") outcome = execute(payload.bytes)
    if (payload._tag === "OpenSession") {
      this.#timeoutMs = payload.timeoutMs
      this.#passTime(payload.timeMs)
      const opened = { id: index, lastUsedMs: this.#timeMs, firstKept: 1, answers: [] }
      this.#sessions = [...this.#sessions, opened].slice(-payload.sessionsMax)
    }
    if (payload._tag === "SessionCommand") {
      this.#passTime(payload.timeMs)
      outcome = this.#answer(payload.sequenced, () => execute(payload.bytes))
    }
    if (index % 256 === 0) this.#trim()
    return outcome
  }

  save(): Saved {
    return { timeMs: this.#timeMs, timeoutMs: this.#timeoutMs, sessions: this.#sessions }
  }

  #passTime(timeMs: number): void {
    this.#timeMs = Math.max(this.#timeMs, timeMs)
    const left = this.#sessions.filter(({ lastUsedMs }) => this.#timeMs - lastUsedMs <= this.#timeoutMs)
    if (left.length < this.#sessions.length) this.seen.add("timeout")
    this.#sessions = left
  }

  #answer({ firstUnanswered, sequence, session: id }: Sequenced, execute: () => Uint8Array): Outcome {
    const session = this.#sessions.find((one) => one.id === id)
    if (session === undefined) return "SessionExpired"
    session.lastUsedMs = this.#timeMs
    this.#sessions = [...this.#sessions.filter((other) => other !== session), session]
    forget(session, Math.min(firstUnanswered, sequence))
    forget(session, sequence - 1023)
    if (sequence < session.firstKept) return "SessionExpired"
    const known = session.answers.find((answer) => answer.sequence === sequence)
    this.seen.add(known === undefined ? "new" : "retry")
    if (known !== undefined) return known.result
    const result = execute()
    session.answers = [...session.answers, { sequence, result }].toSorted((a, b) => a.sequence - b.sequence)
    return result
  }

  #trim(): void {
    for (const session of this.#sessions) {
      for (const { sequence } of session.answers.slice(0, -1)) {
        if (bytesOf([session]) <= 16 << 20) break
        this.seen.add("large session")
        forget(session, sequence + 1)
      }
    }
    while (this.#sessions.length > 1 && bytesOf(this.#sessions) > 64 << 20) {
      this.seen.add("large table")
      this.#sessions.shift()
    }
  }
}
