/**
 * Keeps a replay faithful when the handler uses timers that the history doesn't record, such as
 * `setTimeout`.
 *
 * A replay normally gives the handler the stored outcomes of its calls (steps, sleeps and waits) at
 * once. Suppose that the handler starts a `setTimeout` of 5 seconds, runs 5 seconds' worth of
 * steps, and makes its next call when the timer fires. A replay gets through those steps instantly,
 * and then has to wait 5 seconds for that call. It holds back all later outcomes meanwhile, so
 * their calls may time out, although they ended in time in the original run.
 *
 * A run that notices such a delay stores the period in the history, and starts over. Later runs
 * hand over the outcomes of that period at their original pace, so the timer has already run out
 * when they need the call.
 */
import { briefWaitMs } from "../../../model/Limits.ts"
import type { Entry, Gate, Note, Timeline } from "../records/History.ts"

export class Pacing {
  readonly #timeline: Timeline
  /**
   * For each stored outcome that the handler has yet to get: when its call began in this run, by
   * this machine's clock.
   */
  readonly #askedMs = new Map<Entry, number>()
  #blocked: { readonly gate: Gate; readonly sinceMs: number } | undefined

  constructor(timeline: Timeline) {
    this.#timeline = timeline
  }

  begin(call: string, nowMs: number): void {
    const entry = this.#timeline.entryOf.get(call)
    if (entry !== undefined && !this.#timeline.unseen.has(call)) this.#askedMs.set(entry, nowMs)
  }

  give(entry: Entry): void {
    this.#askedMs.delete(entry)
  }

  block(gate: Gate, nowMs: number): void {
    if (gate.slowMs > 0 && this.#timeline.timers.size === 0) this.#blocked ??= { gate, sinceMs: nowMs }
  }

  /**
   * True while the replay waits for the handler to make a call that is delayed by an unrecorded
   * timer.
   */
  get isBlocked(): boolean {
    return this.#blocked !== undefined
  }

  #tookMs({ call, gate }: Entry): number {
    return gate.atMs - (this.#timeline.begunAtMs.get(call) ?? 0)
  }

  /**
   * Ends the wait that `block` began. If that wait has held back an outcome for longer than its
   * call originally took, returns the period that later runs must replay at its original pace.
   */
  unblock(nowMs: number): Note["paced"] {
    if (this.#blocked === undefined) return undefined
    const { gate: { slowAtMs = 0 }, sinceMs } = this.#blocked
    this.#blocked = undefined
    if (this.#timeline.paced.some(([, toMs]) => toMs === slowAtMs)) return undefined
    const isLate = [...this.#askedMs].some(([entry, askedMs]) =>
      nowMs - Math.max(askedMs, sinceMs) > this.#tookMs(entry) + briefWaitMs
    )
    return isLate ? [Math.floor(slowAtMs - (nowMs - sinceMs)), slowAtMs] : undefined
  }

  /** Returns the earliest time, by this machine's clock, for handing over a stored outcome. */
  dueMs(entry: Entry): number {
    const { atMs } = entry.gate
    const period = this.#timeline.paced.find(([fromMs, toMs]) => fromMs < atMs && atMs <= toMs)
    if (period === undefined) return -Infinity
    return (this.#askedMs.get(entry) ?? -Infinity) + Math.min(this.#tookMs(entry), atMs - period[0])
  }
}
