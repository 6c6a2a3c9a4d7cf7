/**
 * Judges keys and consumers by the runs of the handler, in the time of the simulation. The state of
 * the machine is the number of its last successful run, so each run knows its history, also in a
 * cluster that was restored or recovered.
 */
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import type { Payment } from "../../../payments.ts"

export const keepMs = 3000

/** The leader rounds each elapsed time to a millisecond. */
const roundingMs = 2

const eventsMax = 8

/** A program pays this amount only once it has the consumer `late`, which starts "now". */
export const lateCents = 3

export interface Ran extends Payment {
  /** Counts from 1. */
  readonly number: number
  readonly index: number
  /** The last successful run before it. */
  readonly parent: Ran | undefined
  readonly events: ReadonlyArray<number>
  /** The time at which the first server ran the command, and that server's cluster. */
  readonly atMs: number
  readonly cluster: number
}

interface Consumer {
  readonly handled: Set<number>
  /** An operator may have given up the events of these entries. */
  readonly drops: Array<{ readonly cluster: number; upTo: number }>
}

function* historyOf(last: Ran | undefined): Generator<Ran> {
  for (let run = last; run !== undefined; run = run.parent) yield run
}

export class Deliveries {
  readonly #stage: Stage
  readonly #runs: Array<Ran> = []
  readonly #byEntry = new Map<string, Ran>()
  readonly #ids = new Map<number, string>()
  readonly #eventsById = new Map<string, number>()
  readonly #consumers = new Map<string, Consumer>()

  constructor(stage: Stage) {
    this.#stage = stage
  }

  #consumer(name: string): Consumer {
    const consumer = this.#consumers.get(name) ?? { handled: new Set(), drops: [] }
    this.#consumers.set(name, consumer)
    return consumer
  }

  /** Every server calls it, also for a replay. */
  ran(state: number, { cents, order }: Payment, { index, term }: { index: number; term: number }): Ran {
    const parent = this.#runs[state - 1]
    const known = this.#byEntry.get(`${term}/${index}`)
    const { nowMs, servers: { clusters: cluster } } = this.#stage
    const ofCluster = this.#runs.filter((run) => run.cluster === cluster)
    if (known === undefined ? index < (ofCluster.at(-1)?.index ?? 0) : known.parent !== parent) {
      this.#stage.fail("a key applies once within its time", `only some servers run entry ${index}, or one before it`)
    }
    if (known !== undefined) return known
    const last = [...ofCluster.toReversed(), ...historyOf(parent)].find((run) => run.order === order)
    if (last !== undefined && nowMs - last.atMs < keepMs - roundingMs) {
      const detail = `order ${order} runs as entry ${index}, ${nowMs - last.atMs} ms after entry ${last.index}`
      this.#stage.fail("a key applies once within its time", detail)
    }
    const number = this.#runs.length + 1
    const events = Array.from({ length: number % 5 === 0 ? eventsMax : 1 }, (_, i) => number * eventsMax + i)
    const again = last === undefined ? "" : ", after its key has expired"
    this.#stage.note(`order ${order} runs as entry ${index}, with the events from ${events[0]}${again}`)
    const run = { number, order, cents, index, parent, events, atMs: nowMs, cluster }
    this.#runs.push(run)
    this.#byEntry.set(`${term}/${index}`, run)
    return run
  }

  replied({ cents, order }: Payment, number: number, calledMs: number): void {
    const run = this.#runs[number - 1]
    const isOutdated = this.#runs.slice(number).some((later) =>
      later.order === order && later.atMs < calledMs && later.cluster === this.#stage.servers.clusters
    )
    const detail = `order ${order} of ${cents} cents gets the reply of entry ${run?.index}`
    if (run?.order !== order || isOutdated) this.#stage.fail("a repetition gets the first reply", detail)
    else if (run.cents !== cents) this.#stage.fail("another payload is refused", detail)
  }

  refused({ cents, order }: Payment): void {
    if (this.#runs.some((run) => run.order === order && run.cents !== cents)) return
    this.#stage.fail("a repetition gets the first reply", `order ${order} is refused, but had no other payload`)
  }

  /** Called before a drop is proposed. Set `upTo` once its index is known to be no higher. */
  dropping(name: string): { upTo: number } {
    const drop = { cluster: this.#stage.servers.clusters, upTo: Infinity }
    this.#consumer(name).drops.push(drop)
    return drop
  }

  /** Returns the latest of the events up to `last` that a consumer needs, and has not handled. */
  #findMissed(name: string, last: Ran | undefined, before = Infinity): number | undefined {
    const { drops, handled } = this.#consumer(name)
    const history = [...historyOf(last)]
    const count = name === "late" ? history.findLastIndex(({ cents }) => cents === lateCents) + 1 : history.length
    return history.slice(0, count)
      .filter(({ cluster, index }) => !drops.some((drop) => cluster <= drop.cluster && index <= drop.upTo))
      .flatMap(({ events }) => events.toReversed())
      .find((event) => event < before && !handled.has(event))
  }

  /** Called for each attempt, also if the receiver then fails. */
  offered(event: number, id: string): void {
    const other = this.#eventsById.get(id) ?? event
    const former = this.#ids.get(event) ?? id
    if (other !== event) this.#stage.fail("each event has one id of its own", `${other} and ${event} have ${id}`)
    if (former !== id) this.#stage.fail("each event has one id of its own", `${event} has ${former} and ${id}`)
    this.#eventsById.set(id, event)
    this.#ids.set(event, id)
  }

  handled(name: string, event: number): void {
    const missed = this.#findMissed(name, this.#runs[Math.floor(event / eventsMax) - 1], event)
    if (missed !== undefined) this.#stage.fail("events first arrive in order", `${name} gets ${event} before ${missed}`)
    this.#consumer(name).handled.add(event)
  }

  checkAllHandled(name: string, state: number): void {
    const missed = this.#findMissed(name, this.#runs[state - 1])
    if (missed !== undefined) this.#stage.fail("each event is handled", `${name} lacks ${missed}`)
  }
}
