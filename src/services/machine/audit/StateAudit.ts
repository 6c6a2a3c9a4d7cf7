/**
 * Checks the functions of a state machine during tests: states and results must survive encoding
 * and decoding, no function may modify the state that it gets, and `apply` must return the same on
 * all servers. These checks are too slow for production.
 */
import * as Equal from "effect/Equal"
import * as Formatter from "effect/Formatter"
import * as Result from "effect/Result"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import { areSame } from "../../../support/Bytes.ts"
import * as Reply from "../encoding/Reply.ts"
import type { Applied } from "../encoding/TypedForms.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import * as ImpureSchemas from "./ImpureSchemas.ts"
import { digest, type KnownOutcomes } from "./KnownOutcomes.ts"
import { isNarrowed } from "./NarrowedResults.ts"

/** Runs a recursive function, and returns `undefined` if it runs out of stack or memory. */
const withinStack = <A>(recursive: () => A): A | undefined => {
  try {
    return recursive()
  } catch (error) {
    if (Reply.isLocal(error)) return undefined
    throw error
  }
}

/**
 * Formats a value for comparison, or returns `undefined` if it is nested too deeply. The text of
 * such a value is useless, because `Formatter.format` marks the place where the stack overflowed.
 * That place varies between calls, because optimized code needs less stack.
 */
const formatted = (value: unknown): string | undefined => {
  const text = withinStack(() => Formatter.format(value))
  return text === undefined || /\[(?:inspection|ownKeys|property access) threw\]/.test(text) ? undefined : text
}

const shown = (value: unknown): string => {
  const text = formatted(value) ?? "a value that is too deep to be shown"
  return text.length > 300 ? `${text.slice(0, 300)}…` : text
}

/** Returns the difference between a value and its decoded copy, if there is one. */
export const encodingProblem = <T>(
  value: T,
  { decode, encode }: Codec<T>,
  isKept: (value: T, copy: T) => boolean = Equal.equals
): string | undefined => {
  try {
    const bytes = encode(value)
    const copy = decode(bytes)
    if (withinStack(() => isKept(value, copy)) === true) return undefined
    // Compare the formatted texts too, because `Equal` compares some values, such as URLs, by
    // identity.
    const before = formatted(value)
    const after = formatted(copy)
    const looksSame = before === undefined || after === undefined || before === after
    if (looksSame && areSame(encode(copy), bytes)) return undefined
    return `encoding and decoding changes it: ${shown(value)} becomes ${shown(copy)}`
  } catch (cause) {
    return `its schema refuses it (${Reply.describe(cause)}): ${shown(value)}`
  }
}

export const resultProblem = <T>(value: T, codec: Codec<T>): string | undefined =>
  encodingProblem(value, codec, isNarrowed)

/** The name of the invariant that a test reports as broken when one of these checks fails. */
export const purity = "the functions of a state machine are pure and match its schemas"

/**
 * Limits the cost of the checks. A small state is checked at every call, a large one less often.
 */
class Budget {
  #bytes = 100_000
  #calls = 0
  #nextCall = 1

  allows(): boolean {
    this.#bytes += 200
    if (++this.#calls < this.#nextCall) return this.#bytes > 0
    this.#nextCall = this.#calls + 1 + Math.floor(this.#calls / 4)
    return true
  }

  spend(state: Uint8Array | undefined): void {
    this.#bytes -= 100 + (state?.length ?? 10_000)
  }
}

type Outcome<S, R> = Result.Result<Applied<S, unknown, R>, unknown>

/** One call of `apply`. */
interface Call<S> {
  readonly at: EntryId
  readonly state: S
  readonly bytes: Uint8Array
  readonly command: unknown
  readonly decode: () => unknown
  readonly encodeEvents: (events: ReadonlyArray<unknown>) => ReadonlyArray<Uint8Array>
}

/** Checks one machine. */
export class Audit<S, R> {
  readonly #state: Codec<S>
  readonly #result: Codec<R>
  readonly #report: (problem: string, invariant?: string) => void
  readonly #budgets = { commands: new Budget(), queries: new Budget() }
  readonly #known: KnownOutcomes
  readonly #hasOwnCode: boolean
  #problem: string | undefined

  constructor(
    codecs: { readonly state: Codec<S>; readonly result: Codec<R>; readonly hasOwnCode: boolean },
    report: (problem: string, invariant?: string) => void,
    known: KnownOutcomes
  ) {
    this.#known = known
    this.#hasOwnCode = codecs.hasOwnCode
    this.#state = codecs.state
    this.#result = codecs.result
    this.#report = report
  }

  /** Copies the initial state, so that a machine that modifies it spoils no later test. */
  copyOf(initial: S): S {
    const { decode, encode } = this.#state
    return encodingProblem(initial, this.#state) === undefined ? decode(encode(initial)) : initial
  }

  /** Runs `apply` with the checks, and passes on its result or its exception. */
  applying<A extends Applied<S, unknown, R>>(apply: () => A, call: Call<S>): A {
    const { at: { index }, state } = call
    const isChecked = this.#budgets.commands.allows()
    const before = isChecked ? this.#encoded(state, this.#budgets.commands) : undefined
    const outcome = Result.try(apply)
    const problem = this.#hasChanged(state, before)
      ? `apply modified its state argument at entry ${index}. Return a new state instead, because a snapshot may still read the old one, and it stays in force if apply throws`
      : (isChecked && this.#hasOwnCode ? this.#impureSchema(outcome, call) : undefined)
        ?? (isChecked ? this.#schemaProblem(outcome, index) : undefined)
        ?? (before && this.#disagreement(before, outcome, call))
    if (problem !== undefined) this.#problem = `${problem}\ncommand: ${shown(call.command)}`
    return Result.getOrThrow(outcome)
  }

  /**
   * Reports a command that a guard has failed, because a test with random commands would overlook
   * it. Naming an invariant keeps the server running, as in production.
   */
  refused(problem: string, command: unknown): void {
    this.#report(`${problem}\ncommand: ${shown(command)}`, "the handlers of a state machine are pure")
  }

  /**
   * Remembers a problem of the machine's definition. The method `applied` reports it after the next
   * command.
   */
  note(problem: string): void {
    this.#problem = problem
  }

  /**
   * Reports the problem that `applying` has found. Reporting is a separate step because `report`
   * may throw, and an exception within `applying` would count as a failed command.
   */
  applied(): void {
    const problem = this.#problem
    this.#problem = undefined
    if (problem !== undefined) this.#report(problem)
  }

  responding<A>(state: S, respond: () => A): A {
    const before = this.#budgets.queries.allows() ? this.#encoded(state, this.#budgets.queries) : undefined
    const answer = respond()
    if (this.#hasChanged(state, before)) {
      this.#report(
        "respond modified the state, on one server only. Work on a copy, such as with toSorted instead of sort"
      )
    }
    return answer
  }

  #impureSchema(outcome: Outcome<S, R>, { at, decode, encodeEvents }: Call<S>): string | undefined {
    const events = Result.getOrUndefined(outcome)?.events ?? []
    const calls = ImpureSchemas.findDependence(() =>
      [formatted(decode()), this.#schemaProblem(outcome, at.index), encodeEvents(events).map(digest)].join()
    )
    return calls && `a schema calls ${calls}, which decides the outcome of entry ${at.index}. ${ImpureSchemas.cure}`
  }

  #schemaProblem(outcome: Outcome<S, R>, index: LogIndex): string | undefined {
    const next = Result.getOrUndefined(outcome)
    if (next === undefined || next === null) return undefined
    const result = resultProblem(next.result, this.#result)
    if (result !== undefined) return `the result of entry ${index} does not reach its caller unchanged: ${result}`
    const state = encodingProblem(next.state, this.#state)
    return state && `the state after entry ${index} does not survive a snapshot: ${state}`
  }

  #disagreement(before: Uint8Array, outcome: Outcome<S, R>, { at, bytes }: Call<S>): string | undefined {
    const next = Result.getOrUndefined(outcome)
    const after = next ? this.#encoded(next.state) : undefined
    const call = [at.index, at.term, Reflect.get(at, "timeMs"), digest(before), digest(bytes)].join()
    const others = formatted([next?.result, next?.events, next?.timers])
    if (after === undefined || this.#known.agree(call, `${digest(after)} ${others}`)) return undefined
    return `apply has returned different outcomes for entry ${at.index}, with the same arguments. `
      + "Keep all variables in the state, and put times and random values into the command"
  }

  #hasChanged(state: S, before: Uint8Array | undefined): boolean {
    if (before === undefined) return false
    const after = this.#encoded(state)
    return after === undefined || !areSame(after, before)
  }

  #encoded(state: S, budget?: Budget): Uint8Array | undefined {
    const bytes = Result.getOrUndefined(Result.try(() => this.#state.encode(state)))
    budget?.spend(bytes)
    return bytes
  }
}
