/** Judges keys and consumers by the runs of the handler, in the time of the simulation. */
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { isDeclined, type Payment } from "../../../payments.ts"

export const keepMs = 3000

/** The leader rounds each elapsed time to a millisecond. */
const roundingMs = 2

interface Ran extends Payment {
  readonly index: number
  /** The time at which the first server ran the command. */
  readonly atMs: number
}

export class Deliveries {
  readonly #stage: Stage
  readonly #runs: Array<Ran> = []
  readonly #events: Array<number> = []
  /** The number of different events that each consumer has handled. */
  readonly #counts: Map<string, number>

  constructor(stage: Stage, consumers: ReadonlyArray<string>) {
    this.#stage = stage
    this.#counts = new Map(consumers.map((name) => [name, 0]))
  }

  /** Every server calls it, also for a replay. */
  ran({ cents, order }: Payment, index: number): void {
    if (this.#runs.some((run) => run.index === index)) return
    const { nowMs } = this.#stage
    const last = this.#runs.findLast((run) => run.order === order)
    if (last !== undefined && nowMs - last.atMs < keepMs - roundingMs) {
      const detail = `order ${order} runs as entry ${index}, ${nowMs - last.atMs} ms after entry ${last.index}`
      this.#stage.fail("a key applies once within its time", detail)
    }
    if (index < (this.#runs.at(-1)?.index ?? 0)) {
      this.#stage.fail("a key applies once within its time", `only some servers run entry ${index}`)
    }
    this.#stage.note(`order ${order} runs as entry ${index}${last === undefined ? "" : ", after its key has expired"}`)
    this.#runs.push({ order, cents, index, atMs: nowMs })
    if (!isDeclined(index)) this.#events.push(index)
  }

  replied({ cents, order }: Payment, index: number, calledMs: number): void {
    const runs = this.#runs.filter((run) => run.order === order)
    const run = runs.find((one) => one.index === index)
    const detail = `order ${order} of ${cents} cents gets the reply of entry ${index}`
    if (run === undefined || runs.some((later) => later.index > index && later.atMs < calledMs)) {
      this.#stage.fail("a repetition gets the first reply", detail)
    } else if (run.cents !== cents) this.#stage.fail("another payload is refused", detail)
  }

  refused({ cents, order }: Payment): void {
    if (this.#runs.some((run) => run.order === order && run.cents !== cents)) return
    this.#stage.fail("a repetition gets the first reply", `order ${order} is refused, but had no other payload`)
  }

  handled(consumer: string, event: number): void {
    const count = this.#counts.get(consumer) ?? 0
    const place = this.#events.indexOf(event)
    if (place === count) this.#counts.set(consumer, count + 1)
    else if (place === -1 || place > count) {
      this.#stage.fail("events first arrive in order", `${consumer} gets ${event} before ${this.#events[count]}`)
    }
  }

  checkAllHandled(): void {
    for (const [consumer, count] of this.#counts) {
      if (count === this.#events.length) continue
      this.#stage.fail("each event is handled", `${consumer} has ${count} of ${this.#events.length}`)
    }
  }
}
