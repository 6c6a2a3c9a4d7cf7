/** Describes the ways to write a state. `state/LevelRules.ts` chooses among them. */
import type { InputFilters } from "./InputFilters.ts"

/** Without any flag, the state becomes a tree in its own order, and must fit its schema. */
export interface Encoding {
  /** Writes no tree, and loses the order (`legacy/WholeState.ts`). No other flag then counts. */
  readonly isWhole?: true
  /** Takes parts that their schema refuses (`state/ExactState.ts`). */
  readonly keepsUnfit?: true
  /** Keeps the values that their schema would round (`state/PreciseValues.ts`). */
  readonly isPrecise?: true
  /** Writes a bigint in an untyped instance as text, instead of failing. */
  readonly isLenient?: true
  /** Marks the fields that have their defaults (`state/Defaults.ts`). */
  readonly marksDefaults?: true | undefined
  /** Makes `write` warn of values that would not be restored exactly. It changes no byte. */
  readonly notesLosses?: true | undefined
  /**
   * Sorts keys and omits optional fields that are `undefined`. The bytes serve only for hashes.
   * `keepsUnfit` and `isPrecise` don't count; see `ExactState.sorter`.
   */
  readonly sorts?: "ExceptJsonText" | "All"
  /** A value that fails only these filters counts as fit, so that all programs hash it alike. */
  readonly excused?: InputFilters | undefined
}

/** The function `state` of an upgrade gets a copy through `old`. The others write its result. */
export type ConversionEncodings = Readonly<Record<"old" | "next" | "hash", Encoding>>

/** The encoding for each purpose. */
export interface Encodings {
  readonly snapshot: Encoding
  /** For the first hash. A follower that differs only here takes the leader's snapshot. */
  readonly comparison: Encoding
  /**
   * For the copy that is sorted for the hashes that raise an alarm. It is never precise, because
   * a healthy server may have values that an earlier snapshot has rounded.
   */
  readonly hashedCopy: Encoding
  /** For the initial state in the log. */
  readonly initial: Encoding
  readonly conversion: ConversionEncodings
}

export const whole: Encoding = { isWhole: true }

export const ordered: Encoding = {}

export const sorted: Encoding = { sorts: "ExceptJsonText" }

export const unordered: Encoding = { sorts: "All", isLenient: true }
