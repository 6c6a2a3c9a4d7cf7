/**
 * Carries out a plan: starts and ends each fault at its time and notes both in the timeline.
 */
import { Draws } from "../../src/testing/Draws.ts"
import { type Cluster, sleep, until } from "./Cluster.ts"
import { type Begin, type Context, faults } from "./Faults.ts"
import { lostDisks } from "./LostDisks.ts"
import { members } from "./Members.ts"
import { moves } from "./Moves.ts"
import { type Fault, type Kind, type Plan, togetherMax, traits } from "./Plan.ts"
import type { Recording } from "./Recording.ts"
import type { Timeline } from "./Timeline.ts"
import { restartVoter } from "./VoterRestart.ts"

const begins: Readonly<Record<Kind, Begin>> = {
  ...faults,
  ...members,
  ...lostDisks,
  ...moves,
  "restart of a voter": restartVoter
}

const servingMsMax = 15_000
const quietMsMax = 3000

export class Nemesis {
  /** The number of faults of each kind that hit a server. */
  readonly counts = new Map<Kind, number>()
  /** The number of times that each step of a procedure was taken. */
  readonly steps = new Map<string, number>()
  readonly #cluster: Cluster
  readonly #recording: Recording
  readonly #timeline: Timeline
  readonly #underWay = new Map<number, { readonly kind: Kind; readonly over: Promise<void> }>()
  /** Ends the waits of the running faults early. */
  readonly #over = new AbortController()

  constructor(cluster: Cluster, recording: Recording, timeline: Timeline) {
    this.#cluster = cluster
    this.#recording = recording
    this.#timeline = timeline
  }

  get underWay(): ReadonlyArray<Kind> {
    return Array.from(this.#underWay.values(), ({ kind }) => kind)
  }

  /**
   * Runs until the plan is complete or `stop` is called. A fault that has to wait delays all later
   * ones by the same time, so that they never start all at once. So the last faults may never
   * start.
   */
  async run({ faults }: Plan): Promise<void> {
    const startMs = performance.now()
    let lateMs = 0
    for (const fault of faults) {
      const isAlone = traits[fault.kind].isAlone === true
      const dueMs = startMs + fault.atMs
      if (isAlone) await Promise.all(this.#all())
      await sleep(dueMs + lateMs - performance.now(), this.#over.signal)
      while (this.#underWay.size >= togetherMax) await Promise.race(this.#all())
      await this.#isServing()
      if (this.#over.signal.aborted) return
      lateMs = Math.max(lateMs, performance.now() - dueMs)
      const over = this.#perform(fault).finally(() => this.#underWay.delete(fault.number))
      this.#underWay.set(fault.number, { kind: fault.kind, over })
      if (isAlone) await over
    }
  }

  /** Starts no further faults, ends the running ones and waits for them. */
  async stop(): Promise<void> {
    this.#over.abort()
    await Promise.all(this.#all())
  }

  /**
   * Waits until most servers are ready and a write has succeeded recently, but only for a limited
   * time. If faults came faster than servers can start or elect a leader, nothing would be written
   * and nothing tested.
   */
  async #isServing(): Promise<void> {
    const isSo = () => {
      const present = this.#cluster.present
      const areMostReady = 2 * present.filter((one) => one.isRunning && one.isReady).length > present.length
      return this.#over.signal.aborted || (areMostReady && this.#recording.sinceWriteMs < quietMsMax)
    }
    await until(isSo, servingMsMax)
  }

  #all(): ReadonlyArray<Promise<void>> {
    return Array.from(this.#underWay.values(), ({ over }) => over)
  }

  async #perform({ kind, lastsMs, number, seed }: Fault): Promise<void> {
    const context: Context = {
      cluster: this.#cluster,
      draws: new Draws(seed),
      violate: (text) => this.#recording.violate(text),
      step: (name, { id }) => {
        this.steps.set(name, (this.steps.get(name) ?? 0) + 1)
        this.#timeline.note("step", { number, kind, name, id })
      }
    }
    try {
      const begun = await begins[kind](context)
      if (begun === undefined) return this.#timeline.note("skipped", { number, kind })
      this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1)
      this.#timeline.note("begins", { number, kind, what: begun.what, lastsMs })
      await sleep(lastsMs, this.#over.signal)
      await begun.end()
      this.#timeline.note("ends", { number, kind })
    } catch (error) {
      this.#recording.violate(`Harness: ${kind}: ${error instanceof Error ? error.stack : String(error)}`)
    }
  }
}
