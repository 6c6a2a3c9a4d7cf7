/**
 * Applies the log entries of one state machine during a replay of its history. Each run of a
 * command handler is recorded as a step, which shows the command, its result and the states before
 * and after it.
 *
 * With the option `upgrade`, a second copy of the machine runs the same commands in the newest
 * version of the machine, and each step compares the two runs.
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as CommandLevels from "../../services/machine/compatibility/CommandLevels.ts"
import { withoutKey } from "../../services/machine/encoding/KeyEntries.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import * as TimeEntries from "../../services/machine/encoding/TimeEntries.ts"
import { isFramed } from "../../services/machine/encoding/ValueCodec.ts"
import * as VersionEntries from "../../services/machine/encoding/VersionEntries.ts"
import type { Service } from "../../services/machine/interface/MachineService.ts"
import type { Committed } from "../../services/machine/interface/Requests.ts"
import { latestEncodings } from "../../services/machine/state/LevelRules.ts"
import type { Run } from "../../services/machine/typed/CommandRunner.ts"
import type { Chain } from "../../services/machine/typed/Definition.ts"
import * as ChainService from "../../services/machine/versions/ChainService.ts"
import { RunningVersion } from "../../services/machine/versions/RunningVersion.ts"
import { StorageError } from "../../services/Storage.ts"
import { areSame } from "../../support/Bytes.ts"
import { levelMax } from "../../support/Features.ts"
import { type HistoryError, unreadable } from "./HistoryError.ts"
import type { AnyStep, Place, Steps } from "./Steps.ts"

interface Applied {
  readonly reply: Uint8Array
  readonly runs: ReadonlyArray<Run>
}

/**
 * A budget in bytes that limits the cost of checking whether a handler modifies the state that it
 * was given. Each check encodes that state before and after the handler, and subtracts the state's
 * size from the budget. The budget begins with `watchBytesFirst`, and grows by `watchBytesPerEntry`
 * with each entry.
 */
const watchBytesFirst = 4 << 20
const watchBytesPerEntry = 8

const modified = (index: number, run: Run): HistoryError =>
  unreadable(
    `at entry ${index}, a handler of version ${run.version} has modified the old state, so the steps would show wrong `
      + "states. Return a changed copy instead. That needs no new version, if the outcome stays the same"
  )

/** A machine that records each run of its handlers. */
class Traced {
  readonly running: RunningVersion
  readonly service: Service
  readonly #runs: Array<Run> = []
  #watchBytes = watchBytesFirst

  constructor(chain: Chain) {
    this.running = new RunningVersion(chain)
    this.service = ChainService.make(chain, this.running)
    for (const { held } of this.running.all) held.runs = this.#runs
  }

  apply(entry: Committed): Effect.Effect<Applied> {
    return Effect.map(
      this.service.apply([entry]),
      ([reply = Reply.unreadable]) => ({ reply, runs: this.#runs.splice(0) })
    )
  }

  /**
   * Applies an entry whose states the caller of the replay will see. Fails if a handler has
   * modified the state that it was given. That check is skipped while the budget `#watchBytes` is
   * used up, so a large state is checked less often.
   */
  applyShown(entry: Committed): Effect.Effect<Applied> {
    if ((this.#watchBytes += watchBytesPerEntry) < 0) return this.apply(entry)
    const { definition: { content }, held: { state } } = this.running.current
    const encoded = (): Uint8Array | undefined =>
      Result.getOrUndefined(Result.try(() => new Uint8Array(content.encode(state, latestEncodings.initial))))
    const before = encoded()
    this.#watchBytes -= before === undefined ? watchBytesFirst : Math.max(before.length, 1024)
    return Effect.flatMap(this.apply(entry), (applied) => {
      const [run] = applied.runs
      const isKept = run === undefined || before === undefined || areSame(before, encoded() ?? new Uint8Array())
      return isKept ? Effect.succeed(applied) : Effect.die(modified(entry.index, run))
    })
  }
}

const isTime = (command: Uint8Array): boolean => TimeEntries.decode(command) !== undefined

/**
 * Builds a placeholder run for a command that the newest version didn't execute. The run leaves the
 * state unchanged, and has `error` as its outcome.
 */
const skipped = (run: Run, state: unknown, error: string): Run => ({
  ...run,
  before: state,
  state,
  reply: Reply.unreadable,
  events: undefined,
  outcome: { error }
})

export interface Options {
  readonly chain: Chain
  readonly steps: Steps
  /** The first index that yields steps. Earlier entries only bring the state up to date. */
  readonly from: number
  readonly upgrade: boolean
}

export class Recorder {
  readonly service: Service
  /** The steps recorded so far. The caller removes those that it has read. */
  readonly steps: Array<AnyStep> = []
  /** The index of the first command in the replayed range that the schema has refused. */
  firstSkipped: number | undefined
  /** Called for each entry before `from`, with the runs of its handlers. */
  observe: ((entry: Committed, runs: ReadonlyArray<Run>) => void) | undefined
  readonly #options: Options
  /** Runs the versions that the cluster ran. */
  readonly #recorded: Traced
  /**
   * With `upgrade`: a copy of the machine that runs the newest version from the start of the range.
   */
  #tried: Traced | undefined

  constructor(options: Options) {
    this.#options = options
    this.#recorded = new Traced(options.chain)
    const { service } = this.#recorded
    const apply: Service["apply"] = (entries) => Effect.forEach(entries, (entry) => this.#apply(entry))
    this.service = { ...service, apply, ...(service.format && { format: { ...service.format, apply } }) }
  }

  get running(): RunningVersion {
    return this.#recorded.running
  }

  #placeAt(index: number): Place {
    return { index, timeMs: this.running.current.timers.timeMs }
  }

  #noteSkipped({ command, index }: Committed, reply: Uint8Array): void {
    if (Reply.isUnreadable(reply) && isFramed(CommandLevels.read(command).content)) this.firstSkipped ??= index
  }

  #apply(entry: Committed): Effect.Effect<Uint8Array> {
    const { from, steps, upgrade } = this.#options
    const { command, index } = entry
    const { running } = this.#recorded
    if (index < from) {
      return Effect.map(this.#recorded.apply(entry), ({ reply, runs }) => {
        this.observe?.(entry, runs)
        return reply
      })
    }
    if (upgrade && (isTime(command) || isFramed(CommandLevels.read(command).content))) return this.#compare(entry)
    const before = { version: running.current.definition.version, state: running.current.held.state }
    // The entry that creates a machine sets its version too. Don't report that as a switch between
    // versions, because no state is converted.
    const isSwitch = !upgrade && VersionEntries.isMarked(command) && !VersionEntries.decode(command)?.beginning
    return Effect.map(this.#recorded.applyShown(entry), ({ reply, runs }) => {
      this.#noteSkipped(entry, reply)
      for (const run of runs) this.steps.push(steps.ofRun(this.#placeAt(index), run))
      const after = { version: running.number, state: running.current.held.state }
      if (isSwitch && after.version > before.version) this.steps.push(steps.ofSwitch(index, before, after))
      return reply
    })
  }

  /** Returns a copy of the machine that has switched to its newest version. */
  readonly #upgraded = Effect.fnUntraced(function*(this: Recorder, { index, term }: Committed) {
    const { chain } = this.#options
    const { version } = Arr.lastNonEmpty(chain)
    if (this.#recorded.running.number === version) {
      const problem = `the machine has version ${version} at entry ${index} already`
      return yield* Effect.die(
        unreadable(`${problem}; declare the change as version ${version + 1}, with Machine.upgrade`)
      )
    }
    const tried = new Traced(chain)
    const { running, service } = tried
    yield* service.restore(yield* this.#recorded.service.snapshot)
    service.nodeHooks?.onTitanLevel?.(levelMax, index)
    // This copy needs no idempotency keys, because `#recorded` already drops repeated commands. The
    // copy must have no consumers of events: nothing runs them in a replay, so the copy would keep
    // every event for them.
    running.keys.clear()
    running.consumers.restore([])
    for (let next = running.number + 1; next <= version; next++) {
      yield* Effect.catchDefect(tried.apply({ index, term, command: VersionEntries.encode(next) }), (defect) => {
        if (!(defect instanceof StorageError)) return Effect.die(defect)
        return Effect.die(unreadable(`the upgrade fails: ${defect.problem}. Correct the conversion of Machine.upgrade`))
      })
    }
    return tried
  })

  readonly #compare = Effect.fnUntraced(function*(this: Recorder, entry: Committed) {
    const { steps } = this.#options
    const { command, index } = entry
    const tried = this.#tried ??= yield* this.#upgraded(entry)
    const { reply, runs: recorded } = yield* this.#recorded.apply(entry)
    this.#noteSkipped(entry, reply)
    const [first] = recorded
    if (!isTime(command) && first === undefined) return reply
    const bytes = isTime(command) ? Result.succeed(command) : steps.converted(first as Run, withoutKey(command))
    const { definition, held: { state }, timers } = tried.running.current
    if (definition.usesTime && timers.timeMs === undefined && !isTime(command)) {
      return yield* Effect.die(
        unreadable(`version ${definition.version} uses the time, which the log lacks at entry ${index}`)
      )
    }
    const runs: ReadonlyArray<Run> = Result.isSuccess(bytes)
      ? (yield* tried.applyShown({ ...entry, command: bytes.success })).runs
      : [skipped(first as Run, state, bytes.failure)]
    if (isTime(command)) this.#compareTimers(index, runs, recorded, tried.running.current.held.state)
    else for (const run of runs) this.steps.push(steps.ofComparison(this.#placeAt(index), run, first))
    return reply
  })

  /**
   * Matches the timers that the newest version fired with the recorded ones. They are matched by
   * command instead of by order, because the newest version may fire different timers.
   */
  #compareTimers(index: number, runs: ReadonlyArray<Run>, recorded: ReadonlyArray<Run>, state: unknown): void {
    const { steps } = this.#options
    const place = this.#placeAt(index)
    const keyOf = (run: Run): string => Result.getOrElse(steps.converted(run, run.bytes), () => []).join()
    const unpaired = new Map<string, Array<Run>>(Object.entries(Arr.groupBy(recorded, keyOf)))
    for (const run of runs) this.steps.push(steps.ofComparison(place, run, unpaired.get(keyOf(run))?.shift()))
    for (const was of [...unpaired.values()].flat()) {
      this.steps.push(steps.ofComparison(place, skipped(was, state, "the new version fires no such timer here"), was))
    }
  }
}
