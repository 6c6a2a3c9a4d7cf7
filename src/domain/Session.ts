/**
 * Exactly-once commands (thesis §6.3; rules R4, R5). The table of sessions is part of the
 * replicated state, next to every state machine. Only committed entries change it, so all servers
 * have the same table, and snapshots contain it.
 *
 * A client opens a session and numbers its commands 1, 2, 3, …; several may be under way. The table
 * keeps the answer to each command that the client may still retry. A command whose number has an
 * answer is not executed again: the client gets the kept answer.
 *
 * ```
 *    sequence   1  2  3  4  5  6  7  8 …
 *               └──────┘  ▲     ▲
 *               answers   │     └ executed, the answer is kept
 *               dropped   └ firstUnanswered: the client has seen all answers below
 * ```
 *
 * A command whose answer was dropped is not executed again either: a command below
 * `firstUnanswered`, or of a session that is not in the table, is refused.
 *
 * A session may have an owner, which is the name of the access token that opened it. The owner
 * never changes, and the leader checks it before appending a command
 * (`services/node/requests/SessionOwners.ts`).
 *
 * The log alone determines when sessions expire. An unused session times out by the log time, which
 * is the highest timestamp that leaders have put on the applied entries. If there are too many
 * sessions, or their answers are too large, the least recently used sessions are dropped too. The
 * entry that opens a session carries the leader's values of the configurable limits, so that all
 * servers use the same values. All other limits are constants, the same on every server.
 *
 * Unlike the other state of the core, the table is one object that changes in place: copying
 * thousands of sessions for each command would cost more than everything else. It belongs to the
 * code that applies entries, and no other code sees it. Sessions are copied on write: the first use
 * of a session after `capture` copies it, so that the snapshot still sees the old state.
 */
import { LinkedMap } from "../support/LinkedMap.ts"
import { NumberedMap } from "../support/NumberedMap.ts"
import type { LogIndex, Payload, Sequenced, SessionId } from "./Entry.ts"

/**
 * The result of a command. Until the state machine has executed the command's batch, the answer is
 * a placeholder: the position of the command's entry in that batch. This saves an object for each
 * command.
 */
export type Answer = Uint8Array | number

interface Session {
  readonly id: SessionId
  readonly owner: string | undefined
  lastUsedMs: number
  /**
   * The lowest sequence number whose answer may still be kept. A command with a lower number is
   * refused.
   */
  firstKept: number
  /** The kept answers, by the sequence numbers of their commands. */
  readonly answers: NumberedMap<Answer>
  /** Size of the answers. */
  bytes: number
  /**
   * The number of times that `capture` had been called when this object was created. If it hasn't
   * been called since, no snapshot refers to this object, so it may be changed in place.
   */
  readonly captures: number
}

/**
 * Maximum number of answers that are kept for one session, whatever its client says it has seen.
 * This must be the same on every server.
 */
export const answersMax = 1024

/**
 * Maximum size of the answers of one session, and of all sessions, in bytes. A session over its
 * limit loses the answers with the lowest sequence numbers. A table over its limit loses the least
 * recently used sessions.
 */
export const sessionBytesMax = 16 << 20
export const tableBytesMax = 64 << 20

/**
 * A session counts as active if it was used within this many milliseconds, or within a quarter of
 * the timeout if that is shorter. A client with default options retries an unanswered command
 * within this time.
 */
const activeMsMax = 2000

/** Maximum number of sessions that `hasRoom` examines, which bounds the time of one call. */
const examinedMax = 1024

/**
 * The size limits are enforced after every entry whose index is a multiple of this, and nowhere
 * else, so that all servers drop the same answers. The state machine executes entries in batches.
 * The limits can't be enforced after each entry, because the sizes of results are known only after
 * a batch. Nor can they be enforced after each batch, because each server forms its own batches. So
 * a batch must end at every multiple of this number.
 */
export const trimEvery = 256

/** Approximate size of an answer in addition to its result. */
const answerOverheadBytes = 64

/**
 * The highest id of a session, and the highest sequence number of a command. The encoding of a log
 * entry has only 48 bits for each.
 */
export const sequenceMax = 2 ** 48 - 1

/** A session as a snapshot holds it. */
export interface SavedSession {
  readonly id: SessionId
  readonly owner?: string
  readonly lastUsedMs: number
  readonly firstKept: number
  readonly answers: ReadonlyArray<{ readonly sequence: number; readonly result: Uint8Array }>
}

/** The log time and the settings of a leader that is about to open a session. */
interface Limits {
  readonly nowMs: number
  readonly sessionsMax: number
  readonly timeoutMs: number
}

export interface Times {
  readonly timeMs: number
  readonly timeoutMs: number
}

/** The table as a snapshot holds it. Sessions are in the order of their last use. */
export interface Saved extends Times {
  readonly sessions: ReadonlyArray<SavedSession>
}

/**
 * The table as it was at one moment. Its sessions can be saved one after the other, at any later
 * time.
 */
export interface Captured extends Times {
  readonly count: number
  readonly hasOwners: boolean
  readonly sessions: () => Iterable<SavedSession>
}

export const nothingSaved: Saved = { timeMs: 0, timeoutMs: 0, sessions: [] }

const answerBytes = (result: Uint8Array): number => answerOverheadBytes + result.length

const resultOf = (answer: Answer | undefined): Uint8Array => typeof answer === "object" ? answer : noBytes

const saved = ({ answers, firstKept, id, lastUsedMs, owner }: Session): SavedSession => ({
  id,
  ...(owner === undefined ? {} : { owner }),
  lastUsedMs,
  firstKept,
  answers: Array.from(answers, ([sequence, answer]) => ({ sequence, result: resultOf(answer) }))
    .toSorted((a, b) => a.sequence - b.sequence)
})

export class Sessions {
  #timeMs: number
  #timeoutMs: number
  /** In the order of last use, which is also the order of expiry. */
  readonly #sessions = new LinkedMap<SessionId, Session>()
  /**
   * Sessions whose answers have exceeded `sessionBytesMax` since the last `trim`, which examines
   * only these.
   */
  readonly #oversized = new Set<SessionId>()
  #bytes = 0
  #captures = 0

  constructor({ sessions, timeMs, timeoutMs }: Saved = nothingSaved) {
    this.#timeMs = timeMs
    this.#timeoutMs = timeoutMs
    for (const session of sessions) this.restore(session)
  }

  /** Adds a session from a snapshot. Call it for the least recently used session first. */
  restore({ answers, firstKept, id, lastUsedMs, owner }: SavedSession): void {
    const bytes = answers.reduce((sum, { result }) => sum + answerBytes(result), 0)
    const known = new NumberedMap<Answer>(answers.map(({ result, sequence }) => [sequence, result]))
    this.#sessions.set(id, { id, owner, lastUsedMs, firstKept, answers: known, bytes, captures: 0 })
    if (bytes > sessionBytesMax) this.#oversized.add(id)
    this.#bytes += bytes
  }

  /** The log time: the highest timestamp that was applied. */
  get timeMs(): number {
    return this.#timeMs
  }

  get size(): number {
    return this.#sessions.size
  }

  /**
   * The number of sessions that were used shortly before the current log time (`activeMsMax`). Only
   * inactive sessions are evicted to make room for new ones.
   */
  get active(): number {
    const activeMs = Math.min(activeMsMax, this.#timeoutMs / 4)
    return this.#sessions.countLast(({ lastUsedMs }) => this.#timeMs - lastUsedMs < activeMs)
  }

  /**
   * Returns true if `count` more sessions can be opened at `nowMs` without evicting an active one.
   * The leader checks this before it appends an `OpenSession` entry. Otherwise, with more than
   * `sessionsMax` active clients, each command would evict another client's session.
   */
  hasRoom(count: number, { nowMs, sessionsMax, timeoutMs }: Limits): boolean {
    const activeMs = Math.min(activeMsMax, timeoutMs / 4)
    let evicted = Math.min(this.#sessions.size + count - sessionsMax, examinedMax)
    if (evicted <= 0) return true
    for (const { lastUsedMs } of this.#sessions.values()) {
      if (nowMs - lastUsedMs < activeMs) return false
      if (--evicted === 0) return true
    }
    // Evicting all existing sessions would not be enough, because `count` exceeds `sessionsMax`.
    return false
  }

  /**
   * Returns true if `owner` can open `count` more sessions at `nowMs` without exceeding its share.
   * The active sessions of one owner may take at most half of `sessionsMax`.
   */
  hasRoomFor(owner: string, count: number, { nowMs, sessionsMax, timeoutMs }: Limits): boolean {
    let left = Math.ceil(sessionsMax / 2) - count
    if (this.#sessions.size <= left) return true
    const activeMs = Math.min(activeMsMax, timeoutMs / 4)
    for (const session of this.#sessions.values()) {
      if (session.owner === owner && nowMs - session.lastUsedMs < activeMs) left--
    }
    return left >= 0
  }

  /** Returns `undefined` for a session that has no owner or is not in the table. */
  ownerOf(id: SessionId): string | undefined {
    return this.#find(id)?.owner
  }

  /** Opens a session, whose id is the index of its entry. */
  open(index: LogIndex, opening: Extract<Payload, { readonly _tag: "OpenSession" }>): void {
    this.#timeoutMs = opening.timeoutMs
    this.#passTime(opening.timeMs)
    this.#sessions.set(index, {
      id: index,
      owner: opening.owner,
      lastUsedMs: this.#timeMs,
      firstKept: 1,
      answers: new NumberedMap(),
      bytes: 0,
      captures: this.#captures
    })
    this.#evict(() => this.#sessions.size > opening.sessionsMax)
  }

  /** Returns whether a command would be executed, and not answered from the table or refused. */
  isNew({ sequence, session: id }: Sequenced): boolean {
    const session = this.#find(id)
    return session !== undefined && sequence >= session.firstKept && !session.answers.has(sequence)
  }

  /**
   * Drops the sessions that were opened after entry `index`, for a cluster that `titan recover` has
   * made from one surviving server. The lost servers may have given the same ids to other clients.
   */
  dropAfter(index: LogIndex): void {
    for (const { bytes, id } of this.#sessions.toArray()) {
      if (id <= index) continue
      this.#sessions.delete(id)
      this.#bytes -= bytes
    }
  }

  /**
   * Checks whether the command at `position` of the current batch is a retry. For a retry, it
   * returns the kept answer. For a new command, it returns `position` itself: the caller must then
   * execute the command, and pass its result to `keep`.
   */
  admit({ firstUnanswered, sequence, session: id }: Sequenced, timeMs: number, position: number): Answer | "Expired" {
    this.#passTime(timeMs)
    const session = this.#use(id)
    if (session === undefined) return "Expired"
    // Limit `firstUnanswered` to `sequence`, so that a command can't mark itself as answered.
    this.#forget(session, Math.max(Math.min(firstUnanswered, sequence), sequence - answersMax + 1))
    if (sequence < session.firstKept) return "Expired"
    const known = session.answers.get(sequence)
    if (known !== undefined) return known
    session.answers.set(sequence, position)
    return position
  }

  /** Keeps the result of a command. Call this before the next batch and the next capture. */
  keep({ sequence, session: id }: Sequenced, result: Uint8Array): void {
    const session = this.#find(id)
    // Keep the result only if its placeholder is still there. A later command of the same batch may
    // have dropped the answer or the session, and a duplicate may have stored the result already.
    if (session === undefined || typeof session.answers.get(sequence) !== "number") return
    session.answers.set(sequence, result)
    session.bytes += answerBytes(result)
    if (session.bytes > sessionBytesMax) this.#oversized.add(session.id)
    this.#bytes += answerBytes(result)
  }

  /**
   * Enforces the size limits. Call this when the index of the last applied entry is a multiple of
   * `trimEvery`.
   */
  trim(): void {
    for (const id of this.#oversized) {
      const known = this.#find(id)
      if (known !== undefined && known.bytes > sessionBytesMax) this.#trimSession(this.#own(known))
    }
    this.#oversized.clear()
    let left = this.#sessions.size
    this.#evict(() => this.#bytes > tableBytesMax && left-- > 1)
  }

  #trimSession(session: Session): void {
    const numbers = [...session.answers.keys()].toSorted((a, b) => a - b)
    let { bytes } = session
    let firstKept = session.firstKept
    for (const sequence of numbers.slice(0, -1)) {
      if (bytes <= sessionBytesMax) break
      bytes -= answerBytes(resultOf(session.answers.get(sequence)))
      firstKept = sequence + 1
    }
    this.#forget(session, firstKept)
  }

  /**
   * Finds a session. Checks the most recently used one first, because consecutive commands often
   * belong to the same session.
   */
  #find(id: SessionId): Session | undefined {
    const { last } = this.#sessions
    return last?.id === id ? last : this.#sessions.get(id)
  }

  /**
   * Returns the session as an object that may be changed. Copies it first if a snapshot may still
   * refer to it (`capture`).
   */
  #own(known: Session): Session {
    if (known.captures === this.#captures) return known
    const session = { ...known, answers: new NumberedMap(known.answers), captures: this.#captures }
    this.#sessions.set(known.id, session)
    return session
  }

  /** Returns the session and marks it as used now. */
  #use(id: SessionId): Session | undefined {
    const known = this.#find(id)
    if (known === undefined) return undefined
    const session = this.#own(known)
    session.lastUsedMs = this.#timeMs
    if (session !== this.#sessions.last) this.#sessions.moveToEnd(id)
    return session
  }

  /** Drops the answers to all commands below `firstKept`. */
  #forget(session: Session, firstKept: number): void {
    const { answers, firstKept: before } = session
    if (firstKept <= before) return
    session.firstKept = firstKept
    // Iterate over the dropped numbers or over the answers, whichever are fewer. On average that is
    // one step for each command.
    if (firstKept - before <= answers.size) {
      for (let sequence = before; sequence < firstKept; sequence++) this.#drop(session, sequence)
    } else {
      for (const sequence of answers.keys()) if (sequence < firstKept) this.#drop(session, sequence)
    }
  }

  #drop(session: Session, sequence: number): void {
    const result = session.answers.get(sequence)
    session.answers.delete(sequence)
    if (typeof result !== "object") return
    session.bytes -= answerBytes(result)
    this.#bytes -= answerBytes(result)
  }

  /** Drops sessions, the least recently used first, while `isDue` holds for the next one. */
  #evict(isDue: (oldest: Session) => boolean): void {
    for (let { first } = this.#sessions; first !== undefined && isDue(first); { first } = this.#sessions) {
      this.#sessions.delete(first.id)
      this.#bytes -= first.bytes
    }
  }

  /** Advances the log time. It never goes back, even when the leader changes. */
  #passTime(timeMs: number): void {
    this.#timeMs = Math.max(this.#timeMs, timeMs)
    this.#evict(this.#isTimedOut)
  }

  readonly #isTimedOut = ({ lastUsedMs }: Session): boolean => this.#timeMs - lastUsedMs > this.#timeoutMs

  /** Returns the table as it is between two batches, when every admitted command has its result. */
  capture(): Captured {
    this.#captures++
    const all = this.#sessions.toArray()
    return {
      timeMs: this.#timeMs,
      timeoutMs: this.#timeoutMs,
      count: all.length,
      hasOwners: all.some(({ owner }) => owner !== undefined),
      sessions: function*() {
        for (const session of all) yield saved(session)
      }
    }
  }

  /** Returns the complete table at once. */
  save(): Saved {
    const { sessions, timeMs, timeoutMs } = this.capture()
    return { timeMs, timeoutMs, sessions: [...sessions()] }
  }
}

const noBytes = new Uint8Array(0)
