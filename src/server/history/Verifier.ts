/**
 * Compares a replay of a state machine's history with what the servers have stored, to find out
 * whether this program computes the same as they did. A data directory has a checksum of the state,
 * and a checksum of all results. A snapshot has the state, the latest events, and the replies that
 * are kept for retries, by session or by idempotency key. The log has the leader's checksums of
 * states, results and events, which reveal a difference even if it is gone by the next snapshot.
 */
import * as Effect from "effect/Effect"
import type { Entry, LogIndex } from "../../domain/Entry.ts"
import type { Sessions } from "../../domain/Session.ts"
import { fingerprintAt, idAt, isKeyed } from "../../services/machine/encoding/KeyEntries.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import * as Packs from "../../services/machine/interface/Packs.ts"
import type { Committed } from "../../services/machine/interface/Requests.ts"
import type { StateHashing } from "../../services/machine/interface/StateHashing.ts"
import type { EventHistory } from "../../services/machine/subscriptions/EventHistory.ts"
import type { Run } from "../../services/machine/typed/CommandRunner.ts"
import { comparable, type Sorter } from "../../services/machine/typed/OutcomeForms.ts"
import type { RunningVersion } from "../../services/machine/versions/RunningVersion.ts"
import * as Checksums from "../../services/node/checksums/Checksums.ts"
import { StateHashes } from "../../services/node/comparisons/StateHashes.ts"
import { areSame } from "../../support/Bytes.ts"
import { HistoryError } from "./HistoryError.ts"
import * as LoggedStates from "./LoggedStates.ts"
import type { Check } from "./Sources.ts"

/** One copy of the machine: either the replayed one, or one restored from a snapshot. */
export interface Copy {
  readonly running: RunningVersion
  readonly hashing: StateHashing
  readonly sessions: Sessions
  /** Returns false before the log has created the machine, and after it has dropped it. */
  readonly exists: () => boolean
}

export const statesOf = (hashing: StateHashing): Effect.Effect<Checksums.Checksums> =>
  Effect.flatMap(
    Checksums.copyStates(hashing),
    (copies) => Effect.map(new StateHashes(() => 0).hash(copies), Checksums.ofStates)
  )

/**
 * Says which states, results and events of a replay were found equal to those of the servers. It
 * covers the entries up to the next snapshot, or all entries of a data directory.
 */
export class Verified {
  upTo: LogIndex = 0
  /** The latest state that was found equal to the servers' state: its index and its checksums. */
  state: { readonly index: LogIndex; readonly checksums: Checksums.Checksums } | undefined
  /** True if the cluster has dropped sessions or their answers that the replay still has. */
  lacksSessions = false
  resultsAfter = Infinity
  readonly results = new Set<LogIndex>()
  eventsAfter = Infinity

  isState(index: LogIndex): boolean {
    return index <= (this.state?.index ?? 0) && !this.lacksSessions
  }

  /** `appliedAt` exceeds `index` if a check lies between the command's index and its pack. */
  ofCommand(
    index: LogIndex,
    appliedAt: LogIndex
  ): { readonly isResultVerified: boolean; readonly areEventsVerified: boolean } {
    return {
      isResultVerified: appliedAt <= this.upTo && (index > this.resultsAfter || this.results.has(index)),
      areEventsVerified: appliedAt <= this.upTo && index > this.eventsAfter
    }
  }
}

/** Compares two encoded values. Equal values can have different bytes (`OutcomeForms.ts`). */
const areEqual = (sort: Sorter, a: Uint8Array, b: Uint8Array): boolean =>
  areSame(a, b) || areSame(comparable(sort, a), comparable(sort, b))

/** Compares two replies. It ignores the text of an exception, which depends on Node's version. */
const isSameReply = (sort: Sorter, a: Uint8Array, b: Uint8Array): boolean =>
  a[0] === b[0] && (a[0] !== Reply.understood || areEqual(sort, a.subarray(1), b.subarray(1)))

function* emittedAfter(history: EventHistory, position: LogIndex) {
  for (let some = history.after(position); some.length > 0; some = history.after(some.at(-1)?.index ?? Infinity)) {
    yield* some
  }
}

const firstKeptOf = (sessions: Sessions): string =>
  sessions.save().sessions.map(({ firstKept, id }) => `${id} ${firstKept}`).join()

/**
 * The parts of the next snapshot that the replay is compared with. Of the state, only its checksums
 * are kept.
 */
interface Kept extends Pick<RunningVersion, "history" | "keys"> {
  readonly states: Checksums.Checksums
  readonly sessions: string
  readonly answers: ReadonlyMap<string, Uint8Array>
  /**
   * Records for each reply in the snapshot whether the replay computed the same one. The map's key
   * is the command's session and sequence number, or its idempotency key. If an idempotency key
   * expires and is used again, the later command counts.
   */
  readonly compared: Map<string, { readonly index: LogIndex; readonly isSame: boolean }>
}

/** A difference from the servers, and the entry at which it shows. */
interface Difference {
  readonly text: string
  readonly index: LogIndex
  readonly causes?: string
}

export class Verifier {
  readonly #replayed: Copy
  readonly #since: Checksums.Reading
  #verified = new Verified()
  #kept: Kept | undefined
  #numbers = new Map<LogIndex, string>()
  /**
   * Results and events can be compared only after this index. The index moves up at each switch of
   * the machine's version, and at each entry whose feature level is too low for the servers to keep
   * a checksum of results.
   */
  #comparableAfter: LogIndex
  #version: number
  #budget = new LoggedStates.Budget()
  #otherState: Difference | undefined

  constructor(replayed: Copy, base: LogIndex) {
    this.#replayed = replayed
    this.#since = Checksums.read(replayed.hashing)
    this.#comparableAfter = base
    this.#version = replayed.running.number
  }

  get expectsSnapshot(): boolean {
    return this.#kept !== undefined
  }

  /**
   * Keeps the parts of the next snapshot that the replay will be compared with. Call it before
   * applying the entries that lead to that snapshot, so that their replies can be compared.
   */
  expect({ hashing, running: { history, keys }, sessions }: Copy): Effect.Effect<void> {
    const answers = sessions.save().sessions.flatMap(({ answers, id }) =>
      answers.flatMap(({ result, sequence }) =>
        (Packs.split(result) ?? [result]).map((reply, i) => [`${id} ${sequence} ${i}`, reply] as const)
      )
    )
    return Effect.map(statesOf(hashing), (states) => {
      const compared: Kept["compared"] = new Map()
      this.#kept = { history, keys, states, sessions: firstKeptOf(sessions), answers: new Map(answers), compared }
    })
  }

  beforeBlock(block: ReadonlyArray<Entry>): void {
    this.#budget.earn(block)
    this.#numbers = new Map()
    for (const { index, payload } of block) {
      if (payload._tag !== "SessionCommand") continue
      const name = `${payload.sequenced.session} ${payload.sequenced.sequence}`
      const count = Packs.countOf(payload.bytes)
      for (let i = 0; i < count; i++) this.#numbers.set(index - count + 1 + i, `${name} ${i}`)
    }
  }

  onApplied({ command, index }: Committed, [run]: ReadonlyArray<Run>): void {
    const { current, number } = this.#replayed.running
    const isComparable = current.held.results !== undefined
    if (number !== this.#version || !isComparable) this.#comparableAfter = index
    this.#version = number
    const kept = this.#kept
    if (kept === undefined || run === undefined || run.isTimer || !isComparable) return
    const compare = (name: string, reply: Uint8Array | undefined): void => {
      if (reply) kept.compared.set(name, { index, isSame: isSameReply(current.sorters.result, reply, run.reply) })
    }
    const name = this.#numbers.get(index)
    if (name !== undefined) compare(name, kept.answers.get(name))
    if (!isKeyed(command) || !kept.keys.has(command)) return
    const repeated = Reply.repeatedIn(kept.keys.answer(command, number, () => Reply.unreadable))
    compare(command.subarray(idAt, fingerprintAt).join(), repeated?.reply)
  }

  /**
   * Returns the index of the first entry whose replayed events differ from the servers' (`theirs`).
   */
  #compareEvents(theirs: EventHistory): LogIndex | undefined {
    const { current, history } = this.#replayed.running
    if (!history.hasEvents) return undefined
    const from = this.#comparableAfter
    const after = Math.max(from, history.lostUpTo(from) ?? 0, theirs.lostUpTo(from) ?? 0)
    this.#verified.eventsAfter = after
    const expected = emittedAfter(theirs, after)
    for (const { events, index } of emittedAfter(history, after)) {
      const other = expected.next().value
      if (other?.index !== index) return Math.min(index, other?.index ?? index)
      const isSame = events.length === other.events.length &&
        events.every((one, i) => areEqual(current.sorters.event, one, other.events[i] as Uint8Array))
      if (!isSame) return index
    }
    return expected.next().value?.index
  }

  /** Returns the first difference from the records of a snapshot, apart from its state. */
  #compareKept({ compared, history }: Kept): string | undefined {
    let first = Infinity
    for (const { index, isSame } of compared.values()) {
      if (isSame) this.#verified.results.add(index)
      else first = Math.min(first, index)
    }
    if (first < Infinity) return `at entry ${first}, these handlers compute another result`
    const index = this.#compareEvents(history)
    return index === undefined ? undefined : `at entry ${index}, these handlers compute other events`
  }

  /** Compares the state with a logged checksum. Call it right after the entry `told.index`. */
  compareLogged(told: LoggedStates.LoggedState): Effect.Effect<void> {
    const { hashing } = this.#replayed
    const isUnstable = hashing.replay?.()?.instability !== undefined
    if (isUnstable || this.#otherState !== undefined || !this.#budget.isLeft) return Effect.void
    return Effect.map(LoggedStates.compare(hashing, told, this.#budget), (verdict) => {
      if (verdict !== "Other") return
      this.#otherState = { ...upTo(told.index, "another state"), causes: LoggedStates.otherCauses(hashing, told) }
    })
  }

  /** Returns the first difference from the checksums in the log. */
  #loggedDifference(): Difference | undefined {
    const { differsAt } = this.#replayed.running.outcomes
    const isFirst = differsAt !== undefined && differsAt < (this.#otherState?.index ?? Infinity)
    return isFirst ? upTo(differsAt, "other results or events") : this.#otherState
  }

  /** Fails if a logged checksum has differed. Call it where the replay ends without a `Check`. */
  readonly verifyLogged: Effect.Effect<void, HistoryError> = Effect.suspend(() => {
    const difference = this.#loggedDifference()
    return difference === undefined ? Effect.void : Effect.fail(differs(difference, undefined, this.#verified))
  })

  /**
   * Compares the replay with the servers' record in `check`, and fails if they differ. Call it
   * right after applying the entry at the index of `check`.
   */
  readonly verify = Effect.fnUntraced(function*(this: Verifier, check: Check) {
    const { exists, hashing, sessions } = this.#replayed
    const { index } = check
    const verified = this.#verified
    const kept = this.#kept
    this.#kept = undefined
    this.#budget = new LoggedStates.Budget()
    verified.upTo = index
    verified.lacksSessions = kept !== undefined && kept.sessions !== firstKeptOf(sessions)
    // A snapshot after a drop has nothing of the machine.
    if (!exists()) return yield* this.verifyLogged
    // Skip a machine whose checksums can differ between processes even with the same handlers, for
    // example because the order of a `HashMap` in its state is random (`UnstableKeys.ts`).
    if (hashing.replay?.()?.instability !== undefined) return yield* this.verifyLogged
    const [what, noted, found] = "results" in check
      ? ["other results", check.results, Checksums.resultsSince(hashing, this.#since)]
      : ["another state", "states" in check ? check.states : kept?.states ?? [], yield* statesOf(hashing)]
    const logged = this.#loggedDifference()
    // Prefer the snapshot's finding, because it can name the very command.
    const text = Checksums.findDifferent(noted, found).length > 0
      ? upTo(index, what).text
      : (kept && this.#compareKept(kept)) ?? logged?.text
    if (text !== undefined) return yield* differs({ index, ...logged, text }, check, verified)
    // Count the check as passed only if a pair of checksums was really compared. Checksums made
    // with different schemas are skipped, so finding no difference may prove nothing.
    if (!noted.some((one) => found.some((own) => own.machine === one.machine && own.layout === one.layout))) return
    if ("results" in check) verified.resultsAfter = this.#comparableAfter
    else verified.state = { index, checksums: found }
  })

  /** Returns the outcome of the checks since the last call. */
  take(): Verified {
    const verified = this.#verified
    this.#verified = new Verified()
    return verified
  }
}

export const droppedSessions = "the cluster has dropped sessions whose unconfirmed answers were too large, "
  + "so the replay may run commands that the cluster refused"

const upTo = (index: LogIndex, what: string): Difference => ({
  index,
  text: `up to entry ${index}, these handlers compute ${what}`
})

const differs = (difference: Difference, check: Check | undefined, { lacksSessions }: Verified): HistoryError =>
  new HistoryError({
    reason: "Differs",
    message: `${difference.text} than the servers did. ${difference.causes ?? ""}`
      + (lacksSessions ? `The cause may be that ${droppedSessions}. ` : "")
      + "Replay with the handlers that ran then, and with their version of each function that they call. "
      + "To try a change, declare it as the next version, and pass upgrade: true. "
      + `To see the steps without this check, pass to: ${difference.index - 1}`
      + (check && "snapshot" in check ? `. To go on from the servers' state, pass from: ${check.index + 1}` : "")
  })
