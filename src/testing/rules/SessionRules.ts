/**
 * Checks the rules for client sessions, R4 and R5 of `docs/PROOF.md`. This module computes its own
 * table of sessions, from the committed entries alone. It compares that table with every command
 * that a server executes, every answer that a client gets, and the table in every snapshot.
 *
 * Sessions expire by the *log's time*: the latest of the timestamps that leaders have put into the
 * entries of sessions.
 */
import { Buffer } from "node:buffer"
import type { Entry, LogIndex, Payload, Sequenced, SessionId } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader } from "../../domain/NodeState.ts"
import { answersMax, type Saved, type SavedSession } from "../../domain/Session.ts"
import * as Envelope from "../../services/machine/encoding/Envelope.ts"
import {
  isTooNew,
  keyKnown,
  keyReused,
  refusedBySchema,
  repeatedIn,
  unreadable
} from "../../services/machine/encoding/Reply.ts"
import type { Inspection } from "../../services/machine/interface/Extensions.ts"
import * as Packs from "../../services/machine/interface/Packs.ts"
import { hexadecimal } from "../Values.ts"
import type { Observed } from "./Observed.ts"
import type { Logged } from "./PackRules.ts"
import { type Computed, differInForm } from "./ResultSchemas.ts"
import { demand } from "./Violation.ts"

type Command = Extract<Payload, { readonly _tag: "SessionCommand" }>
type Opening = Extract<Payload, { readonly _tag: "OpenSession" }>

interface Session {
  readonly id: SessionId
  readonly owner: string | undefined
  readonly lastUsedMs: number
  /** The last entry that used the session. */
  readonly lastUsedAt: LogIndex
  readonly firstKept: number
  /** Maps the sequence number of each executed command to the index of its log entry. */
  readonly executed: ReadonlyMap<number, LogIndex>
}

interface Table {
  readonly timeMs: number
  readonly timeoutMs: number
  readonly sessions: ReadonlyArray<Session>
}

const nothing: Table = { timeMs: 0, timeoutMs: 0, sessions: [] }

/**
 * Advances the log's time, which never goes back, and removes the sessions that were unused for too
 * long.
 */
const passed = ({ sessions, timeMs, timeoutMs }: Table, stampMs: number): Table => {
  const nowMs = Math.max(timeMs, stampMs)
  return { timeMs: nowMs, timeoutMs, sessions: sessions.filter(({ lastUsedMs }) => nowMs - lastUsedMs <= timeoutMs) }
}

const opened = (before: Table, id: LogIndex, { owner, sessionsMax, timeMs, timeoutMs }: Opening): Table => {
  const table = passed({ ...before, timeoutMs }, timeMs)
  const session = { id, owner, lastUsedMs: table.timeMs, lastUsedAt: id, firstKept: 1, executed: new Map() }
  const byUse = [...table.sessions, session].toSorted((a, b) => b.lastUsedAt - a.lastUsedAt)
  return { ...table, sessions: byUse.slice(0, sessionsMax) }
}

/**
 * The outcome of a session's command: it is executed, answered with the stored result of an earlier
 * attempt, or refused as expired.
 */
type Fate = "Executed" | "Answered" | "Expired"

const used = (before: Table, index: LogIndex, { sequenced, timeMs }: Command): readonly [Table, Fate] => {
  const table = passed(before, timeMs)
  const session = table.sessions.find(({ id }) => id === sequenced.session)
  if (session === undefined) return [table, "Expired"]
  const { firstUnanswered, sequence } = sequenced
  const firstKept = Math.max(session.firstKept, Math.min(firstUnanswered, sequence), sequence - answersMax + 1)
  const fate = sequence < firstKept ? "Expired" : session.executed.has(sequence) ? "Answered" : "Executed"
  const executed = new Map([...session.executed].filter(([earlier]) => earlier >= firstKept))
  if (fate === "Executed") executed.set(sequence, index)
  const next = { ...session, lastUsedMs: table.timeMs, lastUsedAt: index, firstKept, executed }
  return [{ ...table, sessions: [...table.sessions.filter((one) => one !== session), next] }, fate]
}

const describeCommand = ({ sequence, session }: Pick<Sequenced, "session" | "sequence">): string =>
  `command ${sequence} of session ${session}`

export const sameBytes = (a: Uint8Array, b: Uint8Array): boolean => a === b || Buffer.compare(a, b) === 0

/**
 * Returns the state machine's result within an answer. The leader may add its schemas to a refusal,
 * or explain it, for example with the feature level that the command needs.
 */
const resultIn = (answer: Uint8Array): Uint8Array => {
  const reply = Envelope.splitReply(answer)?.reply ?? answer
  if (isTooNew(reply) || sameBytes(reply, refusedBySchema)) return unreadable
  return sameBytes(reply, keyKnown) ? keyReused : reply
}

const shownMax = 200

/** Returns a result as JSON, or `undefined` if the state machine's `inspection` can't decode it. */
const decoded = (result: Uint8Array, inspection: Inspection | undefined): string | undefined => {
  try {
    return JSON.stringify(inspection?.result?.(result))
  } catch {
    return undefined
  }
}

/** Returns bytes as text, or in hexadecimal if they are not printable. */
const bytesText = (result: Uint8Array): string => {
  const text = new TextDecoder().decode(result)
  return /[\p{Cc}\uFFFD]/u.test(text)
    ? hexadecimal(result)
    : JSON.stringify(text)
}

const cut = (text: string): string => text.length <= shownMax ? text : `${text.slice(0, shownMax)}…`

/**
 * Describes two results that differ. Shows their decoded values, or their bytes if the values can't
 * be decoded or look the same.
 */
const describeBoth = (one: Uint8Array, other: Uint8Array, inspection: Inspection | undefined) => {
  const a = decoded(one, inspection)
  const b = decoded(other, inspection)
  return a === undefined || b === undefined || cut(a) === cut(b)
    ? [cut(bytesText(one)), cut(bytesText(other))] as const
    : [cut(a), cut(b)] as const
}

export class SessionRules {
  /** Decodes results for the text of a violation. */
  inspection: Inspection | undefined
  /** The table of sessions after each entry that changed it, in the order of the log. */
  readonly #tables: Array<{ readonly index: LogIndex; readonly table: Table }> = []
  readonly #fates = new Map<LogIndex, Fate>()
  /**
   * `#executed` has the index of the entry at which each command was executed. `#expired` lists the
   * commands that were not executed because their session had expired.
   */
  readonly #executed = new Map<string, LogIndex>()
  readonly #expired = new Set<string>()
  /** The parts of each pack, by the index of its entry. */
  readonly #packs = new Map<LogIndex, ReadonlyArray<Logged>>()
  readonly #opened = new Set<LogIndex>()
  /**
   * For each entry, the first result that a server has computed. An entry has several results only
   * if the servers' result schemas explain the difference (`differInForm`).
   */
  readonly #results = new Map<LogIndex, ReadonlyArray<Computed & { readonly id?: NodeId }>>()
  /**
   * For each leader and term: `sinceMs` is the time on the leader's clock when it began to lead,
   * `beganMs` the log's time at that moment, and `stampMs` its latest timestamp in an entry.
   */
  readonly #stamps = new Map<string, { readonly sinceMs: number; readonly beganMs: number; stampMs: number }>()

  #tableAt(index: LogIndex): Table {
    return this.#tables.findLast((one) => one.index <= index)?.table ?? nothing
  }

  /**
   * Applies a committed entry to the sessions. The caller passes entries in order, without gaps.
   * It passes `parts` for a pack.
   */
  committed({ index, payload }: Entry, parts?: ReadonlyArray<Logged>): void {
    if (parts !== undefined) this.#packs.set(index, parts)
    const last = this.#tableAt(index)
    if (payload._tag === "OpenSession") {
      this.#opened.add(index)
      this.#tables.push({ index, table: opened(last, index, payload) })
    }
    if (payload._tag !== "SessionCommand") return
    const [table, fate] = used(last, index, payload)
    this.#tables.push({ index, table })
    this.#fates.set(index, fate)
    const name = describeCommand(payload.sequenced)
    if (fate === "Expired") this.#expired.add(name)
    if (fate !== "Executed") return
    demand(!this.#executed.has(name), "a command of a session is executed once (R4)", () => `${name}, entry ${index}`)
    this.#executed.set(name, index)
  }

  /**
   * Records that the log of a cluster has jumped ahead to `index` after `titan recover`. The jump
   * ends the sessions that were opened after `keptIndex`.
   */
  moved(index: LogIndex, keptIndex: LogIndex): void {
    const last = this.#tableAt(index)
    this.#tables.push({ index, table: { ...last, sessions: last.sessions.filter(({ id }) => id <= keptIndex) } })
  }

  /** Returns true if a state machine must execute the session's command at `index`. */
  isExecuted(index: LogIndex): boolean {
    return this.#fates.get(index) === "Executed"
  }

  /**
   * Checks an entry that a server hands to its state machine. A session's command must be neither a
   * repetition nor part of an expired session.
   */
  sawApply(id: NodeId, { index, payload }: Entry): void {
    if (payload._tag !== "SessionCommand") return
    demand(
      this.isExecuted(index),
      "a command of a session is executed once, and never after the session has expired (R4, R5)",
      () =>
        `${id} executes ${describeCommand(payload.sequenced)}, entry ${index}, which is ${
          this.#fates.get(index) ?? "unknown"
        }`
    )
  }

  /**
   * Records that the command at `index` needs a higher feature level than the one in force. All
   * servers must then have the error reply `unreadable` as its result, whether they hand the
   * command to their state machine or not.
   */
  refused(index: LogIndex): void {
    this.#results.set(index, [{ reply: unreadable }])
  }

  /**
   * Checks that a server's result for an entry equals the results that other servers have computed.
   */
  sawResult(id: NodeId, index: LogIndex, result: Uint8Array, schema?: Computed["schema"]): void {
    const all = this.#results.get(index) ?? []
    const known = all.find((one) => sameBytes(one.reply, result) || !differInForm(one, { reply: result, schema }))
    if (known === undefined) return void this.#results.set(index, [...all, { id, reply: result.slice(), schema }])
    demand(
      sameBytes(known.reply, result),
      "every server gets the same result from an entry",
      () => {
        const [here, there] = describeBoth(result, known.reply, this.inspection)
        const first = known.id ?? "another server"
        return `entry ${index} has the result ${here} on ${id}, and ${there} on ${first}, which applied it first. `
          + "`apply` must depend only on its arguments, not on chance, clocks or anything outside the state machine"
      }
    )
  }

  #isResult(index: LogIndex | undefined, result: Uint8Array): boolean {
    // A client without an idempotency key gets a stored reply without its mark (`KeyMatching.ts`).
    const isSame = (reply: Uint8Array): boolean =>
      sameBytes(reply, result) || sameBytes(repeatedIn(reply)?.reply ?? reply, result)
    return this.#results.get(index ?? 0)?.some(({ reply }) => isSame(reply)) === true
  }

  /** Returns true if `answer` has the result of the entry at `index`, or of each of its parts. */
  #isAnswer(index: LogIndex | undefined, answer: Uint8Array, resultOf = (reply: Uint8Array) => reply): boolean {
    const parts = this.#packs.get(index ?? 0)
    if (parts === undefined) return this.#isResult(index, resultOf(answer))
    const replies = Packs.split(answer)
    return replies?.length === parts.length && parts.every(({ bytes, index }, i) => {
      const reply = replies[i] as Uint8Array
      return bytes.length === 0 ? reply.length === 0 : this.#isResult(index, resultOf(reply))
    })
  }

  /**
   * Checks that the answer that a client has received is the result of its command's first
   * execution.
   */
  answered(sequenced: Pick<Sequenced, "session" | "sequence">, answer: Uint8Array): void {
    const index = this.#executed.get(describeCommand(sequenced))
    demand(
      this.#isAnswer(index, answer, resultIn),
      "a retry gets the first answer (R4)",
      () =>
        `${describeCommand(sequenced)}, ${
          index === undefined ? "never executed" : `entry ${index}`
        }, has another answer`
    )
  }

  /** Checks a refusal that tells a client that its session has expired: the log must agree. */
  expired(sequenced: Pick<Sequenced, "session" | "sequence">): void {
    const detail = () => `${describeCommand(sequenced)} is refused, but its session had not expired`
    demand(this.#expired.has(describeCommand(sequenced)), "the log alone decides when a session expires (R5)", detail)
  }

  /**
   * Checks that the id of a client's new session is the index of an entry that opened a session.
   */
  opened(id: SessionId): void {
    demand(this.#opened.has(id), "a session is named by the entry that opened it (R5)", () => `session ${id}`)
  }

  /** Checks the sessions in a snapshot of the state after `index`. */
  sawTable(id: NodeId, index: LogIndex, saved: Saved): void {
    const { sessions, timeMs, timeoutMs } = this.#tableAt(index)
    const inOrder = sessions.toSorted((a, b) => a.lastUsedAt - b.lastUsedAt)
    const isSame = saved.timeMs === timeMs && saved.timeoutMs === timeoutMs
      && saved.sessions.length === inOrder.length
      && inOrder.every((session, i) => this.#isSaved(session, saved.sessions[i]))
    demand(
      isSame,
      "a snapshot has the sessions that follow from the log (R5)",
      () =>
        `${id} at ${index}: ${saved.sessions.map((one) => one.id).join(", ")} at ${saved.timeMs} ms, not ${
          inOrder.map((one) => one.id).join(", ")
        } at ${timeMs} ms`
    )
  }

  #isSaved({ executed, firstKept, id, lastUsedMs, owner }: Session, saved: SavedSession | undefined): boolean {
    return saved?.id === id && saved.owner === owner && saved.lastUsedMs === lastUsedMs && saved.firstKept === firstKept
      && saved.answers.length === executed.size
      && saved.answers.every(({ result, sequence }) => this.#isAnswer(executed.get(sequence), result))
  }

  /**
   * Checks the timestamps that a leader puts into entries. They must continue from the log's time
   * at the pace of the leader's clock, and never go back.
   */
  saw({ after, before, commands, nowMs }: Observed): void {
    if (!isLeader(after)) return
    const key = `${after.id} ${after.term}`
    const beganMs = () => this.#tableAt(before.lastApplied).timeMs
    const known = this.#stamps.get(key) ?? { sinceMs: nowMs, beganMs: beganMs(), stampMs: 0 }
    this.#stamps.set(key, known)
    const entries = isLeader(before) ? commands.find((command) => command._tag === "Persist")?.write.entries ?? [] : []
    for (const { index, payload } of entries) {
      if (!("timeMs" in payload)) continue
      const forMs = nowMs - known.sinceMs
      // Timestamps are whole milliseconds, but clocks have fractions.
      const from = Math.max(known.stampMs, known.beganMs + forMs - 1)
      const to = beganMs() + forMs + 1e-6
      demand(
        Number.isSafeInteger(payload.timeMs) && payload.timeMs >= from && payload.timeMs <= to,
        "the log's time continues at the pace of its leader's clock (R5)",
        () => `${key} stamps ${index} with ${payload.timeMs}; it should be from ${from} to ${to}`
      )
      known.stampMs = payload.timeMs
    }
  }
}
