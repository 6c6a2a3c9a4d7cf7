/**
 * Applies commands to a machine from `StateMachine.make`, and holds its state. If the program's
 * `apply` throws, the state is unchanged, and every server gets the same exception. So only that
 * command fails, and the server continues.
 */
import * as Effect from "effect/Effect"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import type { Audit } from "../audit/StateAudit.ts"
import * as CommandLevels from "../compatibility/CommandLevels.ts"
import * as ConsumerEntries from "../encoding/ConsumerEntries.ts"
import type { OutputCheck } from "../encoding/DeepValues.ts"
import * as KeyEntries from "../encoding/KeyEntries.ts"
import * as Reply from "../encoding/Reply.ts"
import type { Encoding } from "../encoding/StateEncoding.ts"
import * as TimeEntries from "../encoding/TimeEntries.ts"
import type { Applied, Codecs, Reducer } from "../encoding/TypedForms.ts"
import { isFramed } from "../encoding/ValueCodec.ts"
import type { Change } from "../interface/Extensions.ts"
import type { Committed } from "../interface/Requests.ts"
import { tagOf } from "../keys/KeyedCommands.ts"
import * as KeyedTimers from "../keys/KeyedTimers.ts"
import type { KeyTable } from "../keys/KeyTable.ts"
import { tally } from "../sorted/SortedTree.ts"
import { type Rules, rulesAt } from "../state/LevelRules.ts"
import type { Observer } from "../state/StateContent.ts"
import type { TreeSize } from "../state/Tree.ts"
import type { Consumers } from "../subscriptions/Consumers.ts"
import type { EventHistory } from "../subscriptions/EventHistory.ts"
import * as TimerEventIds from "../subscriptions/TimerEventIds.ts"
import { excusedWarning, type LeaderTrust, type Lenient } from "./LeaderTrust.ts"
import type { ResultSum } from "./ResultSum.ts"
import type { Timer, Timers } from "./Timers.ts"
import { decoded, describeUnfit, shortOfResources } from "./TypedMachine.ts"
import { UnfitReport } from "./UnfitReport.ts"

interface Failure {
  readonly index: LogIndex
  readonly message: string
  readonly cause: unknown
}

/**
 * Returns the place where an error was thrown. Only the log gets it, because the reply to a command
 * must be the same on all servers.
 */
const placeOf = (cause: unknown): { readonly at?: string } => {
  try {
    const at = cause instanceof Error ? /^ +at (?!\[)(.+)$/m.exec(cause.stack ?? "")?.[1] : undefined
    return at === undefined ? {} : { at }
  } catch {
    return {}
  }
}

/**
 * Logs the failed commands of a batch in a single line, because a client may repeat a failing
 * command many times.
 */
const report = ([first, ...others]: ReadonlyArray<Failure>): Effect.Effect<void> =>
  first === undefined ? Effect.void : Effect.annotateLogs(
    Effect.logWarning(
      "A command failed in the state machine and changed nothing; this server continues"
    ),
    {
      index: first.index,
      problem: first.message,
      ...placeOf(first.cause),
      ...(others.length === 0 ? {} : { more: others.length, lastIndex: others.at(-1)?.index })
    }
  )

const reportUnreadable = (indices: ReadonlyArray<LogIndex>): Effect.Effect<void> =>
  Effect.annotateLogs(
    Effect.logWarning(
      "the schema refuses a committed command, so this server skips it. If it was acknowledged, it is lost here: "
        + "check that the schema is pure, and reads no clock (docs/operations/recover.md#diverged)"
    ),
    { index: indices[0], commands: indices.length }
  )

const done = Reply.success(new Uint8Array())

/**
 * Warnings about a program's mistakes. Returning `timers` or `events` without the matching option
 * isn't an error, because existing programs may return fields with these names for their own
 * purposes.
 */
const warnings = {
  timers: "the state machine sets timers, which never fire: give it usesTime: true",
  events: "the state machine returns events, which reach no subscriber: give it the schema event",
  keys: "a command has no idempotency key, although its procedure has a primaryKey, so a repetition applies again: "
    + "give every client and server this definition. Commands from before that release are harmless"
}

/** The record of one execution of a handler, which a replay of the log collects (see `runs`). */
export interface Run {
  readonly version: number
  readonly isTimer: boolean
  readonly bytes: Uint8Array
  readonly command: unknown
  readonly before: unknown
  readonly state: unknown
  readonly reply: Uint8Array
  readonly events?: ReadonlyArray<Uint8Array> | undefined
  readonly outcome: { readonly result: unknown } | { readonly error: string }
}

/** The objects that all versions of a machine share, and that outlive a switch between them. */
export interface Shared {
  readonly history: EventHistory
  readonly consumers: Consumers
  readonly keys: KeyTable
  readonly trust: LeaderTrust
}

interface Parts<S, C, R> extends Shared, Pick<Reducer<S, C, R, never, never>, "initial" | "apply"> {
  readonly version: number
  readonly keyedTags: ReadonlySet<string> | undefined
  readonly codecs: Pick<Codecs<C, R, never, never>, "command">
  readonly lenient: Lenient<C, R>
  readonly checkDepth: OutputCheck | undefined
  readonly usesTime: boolean
  readonly timers: Timers<C>
  /** Encodes an event again, so that equal events have equal bytes. */
  readonly sortedEvent: (bytes: Uint8Array) => Uint8Array
}

export class CommandRunner<S, C, R> {
  readonly #parts: Parts<S, C, R>
  readonly #warnings = new Set<string>()
  readonly #unreadable: Array<LogIndex> = []
  #loggedWarnings = 0
  state: S
  rules: Rules = rulesAt(0)
  /**
   * A checksum of the results, with which a restarted server checks that replaying its log gives
   * the same results. It is `undefined` below the feature level for that check.
   */
  results: ResultSum | undefined
  readonly unfit = new UnfitReport()
  /** The size of the state when it was last written or read. */
  size: TreeSize = { objectBytes: 0, textBytes: 0, pairBytes: 0 }
  /** The number of entries that commands have added to sorted maps, minus those removed. */
  addedEntries = 0
  /** The number and the total size of the commands that handlers have got, also from timers. */
  readonly applied = { commands: 0, bytes: 0 }
  readonly onTree: Observer = (found, size) => {
    this.size = size
    return this.unfit.observe(found)
  }
  /** The checks that a test has turned on. */
  audit: Audit<S, R> | undefined
  observe: ((state: S, change: Change) => void) | undefined
  /** Collects each execution of a handler, if set. `Recorder.ts` sets it to replay a log. */
  runs: Array<Run> | undefined

  constructor(parts: Parts<S, C, R>) {
    this.#parts = parts
    this.state = parts.initial
  }

  /**
   * Returns the encoding for hashing the state. While servers rely on the leader to validate
   * commands (`LeaderTrust.ts`), the encoding ignores the filters that the state's schema shares
   * with the command's. A release can then edit such a filter without changing any hash.
   */
  hashed(purpose: "comparison" | "hashedCopy"): Encoding {
    const { lenient: { filters }, trust } = this.#parts
    const encoding = this.rules.encodings[purpose]
    return trust.isInForce && filters.size > 0 ? { ...encoding, excused: filters } : encoding
  }

  /**
   * Applies a command under a test's audit. This is a separate method because inside `#execute`,
   * its closures would allocate memory for every command.
   */
  #audited(audit: Audit<S, R>, command: C, bytes: Uint8Array, at: EntryId): Applied<S, C, R> {
    const { apply, codecs, history } = this.#parts
    const { state } = this
    const decode = (): C => codecs.command.decode(bytes)
    const encodeEvents: EventHistory["encode"] = (events) => history.encode(events)
    const again = (): Applied<S, C, R> => apply(state, decode(), at)
    return audit.applying(again, { at, state, bytes, command, decode, encodeEvents, again })
  }

  #runOf(bytes: Uint8Array, at: Committed, run: Omit<Run, "bytes" | "isTimer" | "state" | "version">): Run {
    return { version: this.#parts.version, isTimer: bytes !== at.command, bytes, state: this.state, ...run }
  }

  /**
   * Decodes a command although the schema's checks refuse it, if the leader has accepted it or a
   * handler has set it as a timer (`LeaderTrust.ts`).
   */
  #trusted(bytes: Uint8Array, at: Committed): { readonly value: C } | undefined {
    // Bytes that aren't a SchemaBinary value are Titan's own entries, or a client's garbage.
    if (!isFramed(CommandLevels.read(bytes).content)) return undefined
    const { lenient, trust } = this.#parts
    const isTrusted = bytes === at.command ? trust.trustsCommands : trust.isInForce
    const command = isTrusted ? decoded(lenient.trusted, bytes, at) : undefined
    if (command === undefined) this.#unreadable.push(at.index)
    else trust.hasExcused = true
    return command
  }

  /** Keeps a command's timers and events, and returns the events. If it throws, it keeps none. */
  #keepOutputs(next: Applied<S, C, R>, at: Committed, fired: Timer | undefined): Run["events"] {
    const { history, keyedTags, sortedEvent, timers, usesTime } = this.#parts
    const { hasEventPositions, hasTimerEventIds, hasTimersAndEvents } = this.rules
    const events = next.events === undefined || !hasTimersAndEvents ? undefined : history.encode(next.events)
    const timerIds = fired !== undefined && hasTimerEventIds && events?.length
      ? TimerEventIds.idsOf(fired, events.map(sortedEvent))
      : undefined
    if (next.events !== undefined && !history.hasEvents) this.#warnings.add(warnings.events)
    if (next.timers !== undefined && !usesTime) this.#warnings.add(warnings.timers)
    if (next.timers !== undefined && usesTime) {
      // Keep this the last step that can throw. `timers.change` makes all of its changes or none,
      // so a failed command leaves nothing behind.
      timers.change(next.timers, hasTimerEventIds ? TimerEventIds.originOf(at, fired) : undefined)
      if (keyedTags?.size) {
        for (const problem of KeyedTimers.problemsOf(next.timers, keyedTags)) this.#warnings.add(problem)
      }
    }
    if (events !== undefined) history.add(events, hasEventPositions ? at.term : 0, timerIds)
    return events
  }

  /** Runs the command of the timer `fired`, if given, and otherwise the entry's own command. */
  #execute(at: Committed, failures: Array<Failure>, fired?: Timer): Uint8Array {
    const { apply, checkDepth, codecs, keyedTags, lenient, timers, trust, usesTime } = this.#parts
    const bytes = (fired ?? at).command
    const { index, term } = at
    const checked = decoded(codecs.command, bytes, at)
    const command = checked ?? this.#trusted(bytes, at)
    if (command === undefined) return Reply.unreadable
    trust.isTrusting = checked === undefined
    if (
      keyedTags?.size && bytes === at.command && !KeyEntries.isKeyed(bytes) &&
      keyedTags.has(tagOf(command.value))
    ) {
      this.#warnings.add(warnings.keys)
    }
    this.applied.commands++
    this.applied.bytes += bytes.length
    const before = this.state
    const place = usesTime ? { index, term, timeMs: timers.timeMs ?? 0 } : at
    let unencoded: unknown
    try {
      const next: Applied<S, C, R> = this.audit === undefined || trust.isTrusting
        ? apply(before, command.value, place)
        : this.#audited(this.audit, command.value, bytes, place)
      if (this.rules.limitsDepth) checkDepth?.(next)
      unencoded = next.result
      const reply = Reply.of(lenient.result, next.result)
      unencoded = undefined
      const events = this.#keepOutputs(next, at, fired)
      this.state = next.state
      this.results?.add(index, reply)
      this.observe?.(next.state, { before, command: command.value, result: next.result, index })
      this.runs?.push(
        this.#runOf(bytes, at, { before, command: command.value, reply, events, outcome: { result: next.result } })
      )
      return reply
    } catch (cause) {
      if (Reply.isLocal(cause)) throw shortOfResources(`apply at entry ${index}`, cause)
      const logged = describeUnfit(command.value, unencoded, cause)
      failures.push({ index, message: logged, cause })
      const message = this.rules.namesUnfitResults ? logged : Reply.describe(cause)
      const reply = Reply.failure(`the state machine failed at this command, and its state is unchanged: ${message}`)
      this.runs?.push(this.#runOf(bytes, at, { before, command: command.value, reply, outcome: { error: message } }))
      return reply
    } finally {
      trust.isTrusting = false
      this.audit?.applied()
    }
  }

  #applyTime(timeMs: number, committed: Committed, failures: Array<Failure>): Uint8Array {
    let reply = done
    for (const timer of this.#parts.timers.advance(timeMs)) {
      const result = this.#execute(committed, failures, timer)
      // If a timer's command fails, make that failure the reply to the time entry. The node must
      // see it, so that it takes a snapshot, and never replays the command with a later program in
      // which it might succeed (`FailedCommands.ts`).
      if (Reply.isFailure(result)) reply = result
    }
    return reply
  }

  /**
   * Applies an entry that begins with the byte 0, such as a command with an idempotency key or one
   * of Titan's own entries. Below the feature level that introduced its kind, such an entry gets
   * the reply "unreadable".
   */
  #applyMarked(committed: Committed, failures: Array<Failure>): Uint8Array {
    const { command } = committed
    const { consumers, keys, version } = this.#parts
    const { hasConsumers, hasKeyRecords, hasKeys, hasTimersAndEvents } = this.rules
    const execute = (): Uint8Array => this.#execute(committed, failures)
    if (KeyEntries.isKeyed(command)) return hasKeys ? keys.answer(command, version, execute) : Reply.unreadable
    const timeMs = hasTimersAndEvents ? TimeEntries.decode(command) : undefined
    if (timeMs !== undefined) return this.#applyTime(timeMs, committed, failures)
    const entry = hasConsumers ? ConsumerEntries.decode(command) : undefined
    if (entry !== undefined) return consumers.apply(entry, this.rules.hasEventPositions)
    const record = hasKeyRecords ? KeyEntries.recordIn(command) : undefined
    if (record !== undefined) {
      keys.record = record
      return done
    }
    const elapsedMs = hasKeys ? KeyEntries.elapsedIn(command) : undefined
    if (elapsedMs === undefined) return execute()
    keys.age(elapsedMs)
    return done
  }

  #applyOne(committed: Committed, failures: Array<Failure>): Uint8Array {
    const { command, index } = committed
    if (this.rules.hasTimersAndEvents) this.#parts.history.advance(index)
    return command[0] === 0 ? this.#applyMarked(committed, failures) : this.#execute(committed, failures)
  }

  /** Logs `text` with the next batch of commands, unless it has been logged before. */
  warn(text: string): void {
    this.#warnings.add(text)
  }

  readonly apply = (commands: ReadonlyArray<Committed>): Effect.Effect<ReadonlyArray<Uint8Array>> =>
    Effect.suspend(() => {
      const failures: Array<Failure> = []
      const { entries } = tally
      const results = commands.map((committed) => this.#applyOne(committed, failures))
      this.addedEntries += tally.entries - entries
      this.#parts.history.publish()
      let applied = failures.length === 0 ? Effect.succeed(results) : Effect.as(report(failures), results)
      if (this.#unreadable.length > 0) applied = Effect.andThen(reportUnreadable(this.#unreadable.splice(0)), applied)
      if (this.#parts.trust.hasExcused) this.#warnings.add(excusedWarning)
      if (this.#loggedWarnings === this.#warnings.size) return applied
      const lines = [...this.#warnings].slice(this.#loggedWarnings)
      this.#loggedWarnings = this.#warnings.size
      return Effect.andThen(Effect.forEach(lines, (line) => Effect.logWarning(line)), applied)
    })
}
