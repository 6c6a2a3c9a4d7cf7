/**
 * Implements `job.sleep` and `job.waitFor`. After such a wait, the job's handler usually runs from
 * its start again. Each of these executions is a *run*.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { types } from "node:util"
import * as Arguments from "../../../../../layers/kv/Arguments.ts"
import type { Format } from "../../../../../layers/kv/client/TypedValues.ts"
import * as Durations from "../../../../../services/options/Durations.ts"
import { timeMax } from "../../../model/Limits.ts"
import { parsePath, pathOf, timedOut } from "../../../model/StepRecords.ts"
import { Unrecoverable } from "../../JobErrors.ts"
import type { Wait } from "../order/OpenWaits.ts"
import type { Call } from "../order/Sequencer.ts"
import type { Gate } from "../records/History.ts"
import type { KnownRecord, StepError } from "../records/StepJournal.ts"
import { decode } from "../StepFormats.ts"
import type { CallScope } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"
import type { OpenWait } from "./MessageWaits.ts"

/** A duration, or a date by the leader's clock. A negative or past one is due at once. */
export type Until = Durations.Input | Date

/** Returns the time at which a wait ends. The first run stores it, and later runs use that time. */
const deadlineOf = Effect.fnUntraced(function*({ clock, journal }: JobSteps, path: string, what: string, until: Until) {
  const known = journal.known(path)
  if (known !== undefined) return Number(known.text) || 0
  const atMs = types.isDate(until) ? until.getTime() : yield* clock.after(Durations.toMs(until))
  if (Number.isNaN(atMs)) {
    const given = types.isDate(until) ? "an invalid Date" : Arguments.shown(until)
    const problem = `${what} must be a duration, such as "3 days", or a Date, such as new Date(text), but is ${given}`
    return yield* Effect.fail(new Unrecoverable(problem))
  }
  const dueMs = Math.max(0, Math.min(Math.ceil(atMs), timeMax))
  return Number((yield* journal.write({ path, text: `${dueMs}` })).text) || 0
})

export const sleep = (run: JobSteps, name: string, until: Until): Effect.Effect<void, StepError> => {
  if (until === undefined) {
    return run.refuse(`sleep takes a name and a time, as in job.sleep("settle", "3 days")`)
  }
  const endedBefore = ({ atMs, revision }: Gate, id: string): Effect.Effect<boolean> => {
    const known = run.journal.known(id)
    return Effect.succeed((known?.revision ?? Infinity) < revision && Number(known?.text) <= atMs)
  }
  const wait = Effect.fnUntraced(function*(scope: CallScope, call: Call) {
    const dueMs = yield* deadlineOf(run, call.id, "the time to sleep", until)
    yield* scope.sequencer.wait(call, { dueMs, isForChildren: false })
    yield* scope.commitEnd(call, call.id)
  })
  return run.call(
    { kind: "sleep", name, endedBefore },
    (scope, call, isReplayed) => isReplayed ? Effect.void : wait(scope, call)
  )
}

/**
 * One call of `waitFor`. The messages with one name are stored in numbered slots, called *places*,
 * and the Nth call for that name reads the Nth place. A call also inherits the places of
 * interrupted calls, so that no message is lost when a wait loses a race.
 */
class MessageWait {
  readonly #run: JobSteps
  readonly #name: string
  readonly #wait: OpenWait
  readonly #own: number
  /** True if this wait began while an earlier wait for the same message name was open. */
  readonly #isBehindOther: boolean
  readonly #inherited: ReadonlyArray<number>

  constructor(run: JobSteps, id: string) {
    const { name, occurrence } = parsePath(id)
    this.#run = run
    this.#name = name
    this.#own = occurrence
    this.#inherited = run.sparePlaces.get(name) ?? []
    run.sparePlaces.delete(name)
    const { earlier, wait } = run.messageWaits.begin(name)
    this.#wait = wait
    this.#isBehindOther = earlier.length > 0
  }

  #refuse(): Effect.Effect<never> {
    const name = JSON.stringify(this.#name)
    const problem =
      `the job waits for ${name} again, but an earlier wait may have lost a race and would take the message; call waitFor once before the loop and race that promise, use its option timeout, or give parallel waits different names`
    return Effect.suspend(() => this.#run.fail(Cause.fail(new Unrecoverable(problem)), this.#name))
  }

  #at(place: number): KnownRecord | undefined {
    return this.#run.journal.known(pathOf("message", this.#name, place))
  }

  get #place(): number {
    return this.#inherited.find((place) => this.#at(place)?.text !== timedOut) ?? this.#own
  }

  /**
   * Writes a timeout at the message's key, unless the message is there, and returns what the key
   * holds. Because they share a key, a wait can't both time out and get its message.
   */
  #close(place: number): Effect.Effect<KnownRecord, StepError> {
    return this.#run.journal.write({ path: pathOf("message", this.#name, place), text: timedOut })
  }

  #result<A>(format: Format<A, A>): Effect.Effect<Option.Option<A>, Unrecoverable> {
    const text = this.#at(this.#place)?.text ?? timedOut
    return text === timedOut ? Effect.succeedNone : Effect.asSome(decode(this.#name, format, text))
  }

  /** Ends this wait. The message places that it has not used go to the next wait of this name. */
  end(isInterrupted: boolean): void {
    this.#run.messageWaits.end(this.#wait)
    const used = isInterrupted ? undefined : this.#place
    const spare = [...this.#inherited, this.#own].filter((one) => one !== used && this.#at(one)?.text !== timedOut)
    const { sparePlaces } = this.#run
    if (spare.length > 0) sparePlaces.set(this.#name, [...sparePlaces.get(this.#name) ?? [], ...spare])
  }

  readonly #open = Effect.fnUntraced(function*(this: MessageWait, id: string, timeout: Until | undefined) {
    const { journal } = this.#run
    if (this.#isBehindOther) {
      yield* this.#run.rules.onLostWait(this.#refuse())
      yield* this.#run.worker.steps.warnOnce(
        `waits for ${
          JSON.stringify(this.#name)
        } while an earlier wait is open, which gets the next message even if it has lost a race; in a loop, keep the earlier promise`
      )
    }
    const isThere = this.#at(this.#place) !== undefined && journal.known(id) === undefined
    const dueMs = isThere ? timeMax : yield* deadlineOf(this.#run, id, "timeout", timeout ?? timeMax)
    // Mark inherited places that are still empty as timed out, so that this wait moves on to its
    // own place. An inherited place still has the deadline of the interrupted wait that it came
    // from, and the servers would apply that deadline instead of this wait's.
    while (this.#place !== this.#own && this.#at(this.#place) === undefined) yield* this.#close(this.#place)
    const check = Effect.sync(() => void (wait.event = this.#at(this.#place)))
    const wait: Wait = { dueMs, isForChildren: false, check, event: this.#at(this.#place) }
    return wait
  })

  receive<A>(scope: CallScope, call: Call, format: Format<A, A>, timeout: Until | undefined, isReplayed: boolean) {
    return isReplayed ? this.#result(format) : Effect.gen({ self: this }, function*() {
      yield* scope.sequencer.wait(call, yield* this.#open(call.id, timeout))
      const { text } = yield* this.#close(this.#place)
      if (this.#wait.isReplaced && text !== timedOut) return yield* this.#refuse()
      const refused = pathOf("refused", this.#name, this.#place)
      const result = yield* Effect.catchCause(
        this.#result(format),
        (cause) =>
          this.#run.rules.hidesOwnErrors
            ? Effect.andThen(this.#run.journal.replace([], new Map([[refused, ""]])), Effect.failCause(cause))
            : scope.failures.store(call, cause, { refused })
      )
      yield* scope.commitEnd(call, pathOf("wait", this.#name, this.#place))
      return result
    })
  }
}

export const waitFor = <A>(
  run: JobSteps,
  name: string,
  format: Format<A, A>,
  timeout: Until | undefined
): Effect.Effect<Option.Option<A>, StepError> =>
  Effect.suspend(() => {
    let wait: MessageWait
    const onBegin = (id: string) => {
      wait = new MessageWait(run, id)
      return (isInterrupted: boolean) => wait.end(isInterrupted)
    }
    return run.call(
      { kind: "wait", name, onBegin },
      (scope, call, isReplayed) => wait.receive(scope, call, format, timeout, isReplayed)
    )
  })
