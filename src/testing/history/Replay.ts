/**
 * Computes the answers that clients should have got, by applying a log to a reducer. Timers and
 * idempotency keys are modeled here, with plain maps instead of the servers' own code.
 */
import type { LogIndex, Term } from "../../domain/Entry.ts"
import { firedTimersMax } from "../../services/machine/Limits.ts"
import { entriesOf } from "../../services/machine/typed/Timers.ts"
import type { Reducer } from "../../services/StateMachine.ts"
import { KeptReplies, type Key } from "./KeptReplies.ts"

/** A command in the order of the log. `id` is the request that proposed it. */
export interface Applied {
  readonly index: LogIndex
  readonly term: Term
  readonly id: number
  /**
   * Set only if the entry carries the leader's time instead of a command. Timers fire by this time.
   */
  readonly timeMs?: number | undefined
  /**
   * Set only if the entry reports elapsed time instead of a command. The replies that are kept for
   * idempotency keys age by this much.
   */
  readonly elapsedMs?: number | undefined
  readonly key?: Key | undefined
}

/**
 * A command's result and events, and the state after it. `id` is the request that proposed the
 * command, or `undefined` if a timer fired it.
 */
export interface Replayed<S, R> {
  readonly index: LogIndex
  readonly state: S
  readonly id: number | undefined
  readonly result: R
  readonly events: ReadonlyArray<unknown>
}

/**
 * Runs `apply`, a call of the reducer, and returns `undefined` if it throws. On a server, a command
 * that throws changes nothing, and its client is told that it was not applied.
 */
export const attempted = <A>(apply: () => A, onError?: (error: unknown) => void): A | undefined => {
  try {
    return apply()
  } catch (error) {
    onError?.(error)
    return undefined
  }
}

/** Gets each command that a handler has run, and its result unless the handler has thrown. */
export type OnRun = (command: unknown, outcome: { readonly result: unknown } | undefined) => void

export const replay = <S, C, R, Q, A>(
  reducer: Reducer<S, C, R, Q, A>,
  log: ReadonlyArray<Applied>,
  commands: ReadonlyMap<number, C>,
  onError?: (error: unknown, index: LogIndex, state: S, command: C, isTimer: boolean) => void,
  onRun?: OnRun
): ReadonlyArray<Replayed<S, R>> => {
  let { initial: state } = reducer
  let timeMs: number | undefined
  const timers = new Map<string, { readonly atMs: number; readonly command: C }>()
  const replayed: Array<Replayed<S, R>> = []
  const replies = new KeptReplies<R>()
  const apply = (command: C, { index, key, term }: Applied, id?: number): void => {
    const first = key && replies.find(key)
    if (first !== undefined) {
      // The idempotency key was used before. With the same payload, the command gets the first
      // result. With another payload it is refused, and so is not listed.
      if (first.key.fingerprint === key?.fingerprint) {
        replayed.push({ index, state, id, result: first.result, events: [] })
      }
      return
    }
    const next = attempted(
      () => reducer.apply(state, command, timeMs === undefined ? { index, term } : { index, term, timeMs }),
      (error) => onError?.(error, index, state, command, id === undefined)
    )
    onRun?.(command, next)
    if (next === undefined) return
    state = next.state
    if (key !== undefined) replies.keep(key, next.result)
    replayed.push({ index, state, id, result: next.result, events: next.events ?? [] })
    const earliestMs = id === undefined ? (timeMs ?? 0) + 1 : 0
    for (const [name, timer] of entriesOf(next.timers ?? {})) {
      if (timer !== undefined) timers.delete(name)
      if (timer) timers.set(name, { ...timer, atMs: Math.max(earliestMs, Math.ceil(timer.atMs)) })
    }
  }
  for (const entry of log) {
    // Use `has`, because a command can itself be `undefined` if its schema is `Void`.
    if (commands.has(entry.id)) apply(commands.get(entry.id) as C, entry, entry.id)
    if (entry.elapsedMs !== undefined) replies.age(entry.elapsedMs)
    if (entry.timeMs === undefined) continue
    timeMs = Math.max(timeMs ?? 0, entry.timeMs)
    for (let fired = 0; fired < firedTimersMax; fired++) {
      const [first] = [...timers].toSorted(([, a], [, b]) => a.atMs - b.atMs)
      if (first === undefined || first[1].atMs > timeMs) break
      timers.delete(first[0])
      apply(first[1].command, entry)
    }
  }
  return replayed
}
