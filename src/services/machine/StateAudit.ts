/**
 * Checks the functions of a state machine during tests: states and results must survive encoding
 * and decoding, and `apply` must not modify the state that it gets. These checks are too slow for
 * production.
 */
import * as Equal from "effect/Equal"
import * as Formatter from "effect/Formatter"
import type { LogIndex } from "../../domain/Entry.ts"
import * as Reply from "./Reply.ts"
import { areSame } from "./SchemaNotes.ts"
import type { Codec } from "./ValueCodec.ts"

/** Returns `undefined` if a value is too deep for a recursive function. */
const withinStack = <A>(recursive: () => A): A | undefined => {
  try {
    return recursive()
  } catch (error) {
    if (Reply.isLocal(error)) return undefined
    throw error
  }
}

/**
 * Returns `undefined` if a value is too deep. `Formatter.format` then marks the place where the
 * stack overflowed, which varies between calls, because optimized code needs less stack.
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
export const encodingProblem = <T>(value: T, { decode, encode }: Codec<T>): string | undefined => {
  try {
    const bytes = encode(value)
    const copy = decode(bytes)
    if (withinStack(() => Equal.equals(copy, value)) === true) return undefined
    // Some values, such as URLs, are equal only to themselves.
    const before = formatted(value)
    const after = formatted(copy)
    const looksSame = before === undefined || after === undefined || before === after
    if (looksSame && areSame(encode(copy), bytes)) return undefined
    return `encoding and decoding changes it: ${shown(value)} becomes ${shown(copy)}`
  } catch (cause) {
    return `its schema refuses it (${Reply.describe(cause)}): ${shown(value)}`
  }
}

/** Checks one machine. Call `applying` before each command and `applied` after it. */
export class Audit<S, R> {
  readonly #state: Codec<S>
  readonly #result: Codec<R>
  readonly #report: (problem: string) => void
  #before: Uint8Array | undefined
  #count = 0
  #isWatched = false
  #nextCheck = 1

  constructor(codecs: { readonly state: Codec<S>; readonly result: Codec<R> }, report: (problem: string) => void) {
    this.#state = codecs.state
    this.#result = codecs.result
    this.#report = report
  }

  applying(state: S): void {
    this.#isWatched = ++this.#count >= this.#nextCheck
    if (!this.#isWatched) return
    this.#before = this.#encoded(state)
    this.#nextCheck = this.#count + 1 + Math.floor(this.#count / 4)
  }

  /** `next` is `undefined` if `apply` threw. */
  applied(index: LogIndex, state: S, next: { readonly state: S; readonly result: R } | undefined): void {
    if (!this.#isWatched) return
    const after = this.#encoded(state)
    if (this.#before !== undefined && (after === undefined || !areSame(after, this.#before))) {
      this.#report(
        `apply modified its state argument at entry ${index}. Return a new state instead, because a snapshot may still read the old one, and it stays in force if apply throws`
      )
    }
    if (next === undefined) return
    const result = encodingProblem(next.result, this.#result)
    if (result !== undefined) {
      this.#report(`the result of entry ${index} does not reach its caller unchanged: ${result}`)
    }
    const problem = encodingProblem(next.state, this.#state)
    if (problem !== undefined) this.#report(`the state after entry ${index} does not survive a snapshot: ${problem}`)
  }

  #encoded(state: S): Uint8Array | undefined {
    try {
      return this.#state.encode(state)
    } catch {
      return undefined
    }
  }
}
