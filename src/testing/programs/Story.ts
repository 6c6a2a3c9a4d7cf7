/**
 * Picks the few events of a run that explain a failure: which program did what, and which fault
 * struck in between. A *program* is a simulated process that uses the cluster.
 */
import { cut } from "../Values.ts"
import type { Fault } from "./plan.ts"
import type { Program } from "./Program.ts"
import type { Stage } from "./Stage.ts"

interface Event {
  readonly ms: number
  /** Events of the servers have no program. */
  readonly program: Program | undefined
  readonly text: string
  /** The key, lock, job or database that the event concerns. */
  readonly subject: string | undefined
}

/** The indices in the story's list of events at which a fault begins and ends. */
interface Strike {
  readonly from: number
  to: number
}

export type Texts = readonly [begins: string, ends?: string]

const texts: Partial<Record<Fault["_tag"], Texts>> = {
  Kill: ["is killed"],
  KillBeforeWrite: ["is killed before its next write"],
  KillAfterWrite: ["is killed before it gets the answer to its write"],
  CutAfterWrite: ["is cut off before it gets the answer to its write", "is connected again"],
  Stop: ["is told to stop"],
  Pause: ["is paused", "resumes"],
  Cut: ["is cut off", "is connected again"],
  Late: ["gets a slow network", "has a fast network again"],
  CrashLeader: ["the leader crashes", "the server starts again"],
  IsolateLeader: ["the leader is cut off", "the servers are connected again"],
  PauseLeader: ["the leader is paused", "the server resumes"],
  Outage: ["all servers crash", "the servers start again"],
  Transfer: ["the leader hands over"]
}

export const seconds = (ms: number): string => `${Number((ms / 1000).toFixed(1))} s`

export const textsOf = (fault: Fault): Texts =>
  fault._tag === "WallClock" ? [`has its clock moved by ${seconds(fault.byMs)}`] : texts[fault._tag] ?? [fault._tag]

export class Story {
  readonly #stage: Stage
  readonly #events: Array<Event> = []
  readonly #strikes: Array<Strike> = []
  #isClosed = false

  constructor(stage: Stage) {
    this.#stage = stage
  }

  add(program: Program | undefined, deed: string, subject?: string): void {
    if (this.#isClosed) return
    const text = program === undefined ? deed : `${program.name} ${deed}`
    this.#stage.note(text)
    this.#events.push({ ms: this.#stage.nowMs, program, text, subject })
  }

  /** Records that a fault begins. Call the returned function when it ends. */
  strike(program: Program | undefined, [begins, ends]: Texts, subject?: string): () => void {
    const strike: Strike = { from: this.#events.length, to: Infinity }
    const sinceMs = this.#stage.nowMs
    this.#strikes.push(strike)
    this.add(program, begins, subject)
    return () => {
      if (ends === undefined || program?.isDead === true) return
      strike.to = this.#events.length
      this.add(program, `${ends} after ${seconds(this.#stage.nowMs - sinceMs)}`)
    }
  }

  /** Stops recording, so that the story leaves out later events, such as the final checks. */
  close(): void {
    this.#isClosed = true
  }

  /**
   * Returns the events around one fault: what its victim did before, during and after the fault,
   * and what other programs did meanwhile with the same keys, locks, jobs or databases.
   */
  #around({ from, to }: Strike): ReadonlyArray<Event> {
    const events = this.#events
    const isOwn = ({ program }: Event): boolean => program === events[from]?.program
    if (events[from]?.program === undefined) return events.filter((_, at) => at === from || at === to)
    const before = events.slice(0, from + 1).filter(isOwn).slice(-4)
    const during = events.slice(from + 1, to)
    const isRelated = ({ subject }: Event) => subject !== undefined && before.some((one) => one.subject === subject)
    return [
      ...before,
      ...during.filter(isOwn).slice(0, 2),
      ...during.filter((one) => !isOwn(one) && isRelated(one)).slice(0, 3),
      ...events.slice(to).filter(isOwn).slice(0, 4)
    ]
  }

  lines(): ReadonlyArray<string> {
    const chosen = new Set(this.#strikes.flatMap((strike) => this.#around(strike)))
    // If no fault has struck a program, show the programs' last events instead. A failing run is
    // shrunk until it ends soon after the mistake, so the last events are the most likely to
    // explain it.
    const hasVictim = [...chosen].some(({ program }) => program !== undefined)
    const last = hasVictim ? [] : this.#events.filter(({ program }) => program !== undefined).slice(-8)
    return this.#events.filter((event) => chosen.has(event) || last.includes(event))
      .map(({ ms, text }) => `${ms.toFixed(0).padStart(8)}  ${cut(text, 200)}`)
  }
}
