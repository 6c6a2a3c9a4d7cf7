/**
 * Merges the events of all servers into one timeline for the dashboard. Several servers record the
 * same election or failure, and the timeline shows it once.
 */
import type { ClusterEvent } from "./Protocol.ts"

const keptMs = 15 * 60_000

/**
 * A time without a leader is shown only if it is longer than this. A normal election is shorter.
 */
const leaderlessMs = 2000

/**
 * When a server restarts, it records "Started", and other servers record it as "Reachable". If
 * these events are less than this many milliseconds apart, the timeline shows them as one.
 */
const returnMs = 10_000

interface Merged {
  readonly event: ClusterEvent
  /** The number of this event's latest change. Each new or changed event gets a higher one. */
  readonly sequence: number
}

export class Timeline {
  readonly #seen = new Map<string, number>()
  readonly #merged = new Map<string, Merged>()
  /** The servers that don't answer, each with the time at which it became unreachable. */
  readonly #away = new Map<string, number>()
  /** The latest "Started" or "Reachable" event about each server. */
  readonly #returns = new Map<string, ClusterEvent>()
  #leaderless: ClusterEvent | undefined
  #sequence = 0

  get sequence(): number {
    return this.#sequence
  }

  /** Adds events of any server, in any order. Ignores events that have been added before. */
  add(events: ReadonlyArray<ClusterEvent>, nowMs: number): void {
    const fresh = events.filter(({ id, timeMs }) => !this.#seen.has(id) && nowMs - timeMs < keptMs)
    for (const event of fresh.toSorted((a, b) => a.timeMs - b.timeMs)) {
      this.#seen.set(event.id, event.timeMs)
      this.#take(event)
    }
    if (this.#leaderless !== undefined && nowMs - this.#leaderless.timeMs >= leaderlessMs) {
      this.#put({ ...this.#leaderless, text: "The cluster has no leader, so writes wait" })
      this.#leaderless = undefined
    }
    for (const [id, timeMs] of this.#seen) if (nowMs - timeMs >= keptMs) this.#seen.delete(id)
    for (const [id, { event }] of this.#merged) if (nowMs - event.timeMs >= keptMs) this.#merged.delete(id)
  }

  /** Returns the events that are new or have changed since `sequence`, oldest first. */
  since(sequence: number): ReadonlyArray<ClusterEvent> {
    return [...this.#merged.values()]
      .filter((merged) => merged.sequence > sequence)
      .map(({ event }) => event)
      .toSorted((a, b) => a.timeMs - b.timeMs)
  }

  #put(event: ClusterEvent): void {
    this.#merged.set(event.id, { event, sequence: ++this.#sequence })
  }

  #take(event: ClusterEvent): void {
    const { about, kind, server, term } = event
    switch (kind) {
      case "Started":
        return this.#started(event)
      case "Unreachable":
        return this.#unreachable(event, about ?? server)
      case "Reachable":
        return this.#reachable(event, about ?? server)
      case "Election": {
        const id = `election-${term}`
        return this.#merged.has(id) ? undefined : this.#put({ ...event, id })
      }
      case "Leader":
        return this.#leads(event, about ?? server)
      case "LeaderLost":
        this.#leaderless ??= event
        return undefined
      case "Members": {
        const id = `members-${event.index}-${event.text}`
        return this.#merged.has(id) ? undefined : this.#put({ ...event, id })
      }
      default:
        return this.#put(event)
    }
  }

  #started(event: ClusterEvent): void {
    const { server, timeMs } = event
    const isBack = this.#away.delete(server)
    const last = this.#returns.get(server)
    // If another server has already reported that the started server is back, replace that report
    // with this event, so that the timeline shows only one.
    const isReported = last !== undefined && Math.abs(last.timeMs - timeMs) < returnMs
    const started = isBack || isReported ? { ...event, text: `${server} has started again and is back` } : event
    this.#returns.set(server, started)
    this.#put(isReported ? { ...started, id: last.id } : started)
  }

  #unreachable(event: ClusterEvent, server: string): void {
    const returned = this.#returns.get(server)
    if (this.#away.has(server) || (returned !== undefined && event.timeMs <= returned.timeMs)) return
    this.#away.set(server, event.timeMs)
    this.#put(event)
  }

  #reachable(event: ClusterEvent, server: string): void {
    if (event.timeMs < (this.#away.get(server) ?? Infinity)) return
    this.#away.delete(server)
    const back = { ...event, text: `${server} is back` }
    this.#returns.set(server, back)
    this.#put(back)
  }

  #leads(event: ClusterEvent, leader: string): void {
    if (event.timeMs >= (this.#leaderless?.timeMs ?? Infinity)) this.#leaderless = undefined
    const id = `election-${event.term}`
    if (this.#merged.get(id)?.event.kind === "Leader") return
    const { about: _, ...others } = event
    this.#put({ ...others, id, server: leader, text: `${leader} was elected and leads` })
  }
}
