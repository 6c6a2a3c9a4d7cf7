/** Options and answers of reads. */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import * as ShortBytes from "../../support/ShortBytes.ts"
import { SettingsError } from "../errors/RaftErrors.ts"
import * as KnownOptions from "./KnownOptions.ts"

/**
 * The way in which a read is confirmed to be linearizable.
 *
 * **Details**
 *
 * - `linearizable`: the leader confirms it by a round of heartbeats (ReadIndex, thesis §6.4).
 * - `lease`: the leader relies on its lease if `Settings.leaseReads` is on and the lease is valid,
 *   and uses a round of heartbeats otherwise (§6.4.1).
 * - `follower`: any server asks the leader for a read index and answers from its own state.
 *
 * @category models
 * @since 0.1.0
 */
export type Consistency = "linearizable" | "lease" | "follower"

/** The wire protocol encodes a consistency as its position in this list. */
export const consistencies: ReadonlyArray<Consistency> = ["linearizable", "lease", "follower"]

/**
 * Returns a defect with a `SettingsError` if an option of a read is unknown or has a wrong
 * consistency, and otherwise `undefined`. A program without types can pass any value.
 */
export const refused = <O extends { readonly consistency?: Consistency }>(
  given: O,
  names: KnownOptions.Names<NoInfer<O>>,
  what: string
): Effect.Effect<never> | undefined => {
  const { consistency = "linearizable" } = given
  const unknown = KnownOptions.refused(given, names, what)
  if (unknown !== undefined || consistencies.includes(consistency)) return unknown
  const message = `consistency must be "linearizable", "lease" or "follower", but is ${String(consistency)}`
  return Effect.die(new SettingsError({ message }))
}

/**
 * Copies an answer into memory of its own. The copy has the same class, because a server's program
 * may return a `Buffer` from its state machine, and then use the methods of `Buffer` on the answer.
 */
export const copy = (answer: Uint8Array): Uint8Array => Uint8Array.prototype.slice.call(answer)

/** Returns an answer that a program may keep, because it shares no memory with others. */
export const own = (answer: Uint8Array): Uint8Array =>
  ShortBytes.isShort(answer) || answer.length < answer.buffer.byteLength ? copy(answer) : answer

/**
 * The answer to a query, and the last entry that was applied to the state it came from.
 *
 * @category models
 * @since 0.1.0
 */
export interface Answered {
  readonly answer: Uint8Array
  readonly appliedIndex: LogIndex
}

/**
 * An answer that may be stale.
 *
 * @category models
 * @since 0.1.0
 */
export interface StaleAnswer extends Answered {
  /**
   * Time since this server last heard from a leader, or, if it leads, from a majority, in
   * milliseconds. `undefined` if it has not done so since it started.
   */
  readonly leaderContactAgeMs: number | undefined
}

/**
 * Pass this as the options of a read whose answer depends only on the replicated state, so that any
 * server may answer it. A client recognizes the object by its identity. If the read gets a copy of
 * the object, or isn't made through a `RaftClient`, the object has no effect.
 */
export const anywhere: {} = Object.freeze({})
