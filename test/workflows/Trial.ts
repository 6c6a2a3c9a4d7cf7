/** Sends the messages of a scenario, stops its workers, and records what the work observes. */
import type { Job } from "../../src/features/queue/JobQueue.ts"
import { Limiter } from "./Limiter.ts"
import {
  type Call,
  type Code,
  errorClasses,
  errorText,
  failureText,
  isContended,
  nodesOf,
  numbering,
  type Outage,
  type Scenario,
  type Step
} from "./Workflow.ts"

export interface Outcome {
  readonly text: string
  readonly error?: unknown
}

/** The work `calls` and later `sees` an outcome. In between, a step `starts` and `ends`. */
export interface Event extends Outcome {
  readonly type: "calls" | "starts" | "ends" | "sees"
  readonly id: string
  readonly call: Call
  /** Counts the calls of this name in the run, from 1. */
  readonly occurrence: number
  readonly isNested: boolean
  readonly run: number
  readonly code: Code
  readonly atMs: number
}

/** A run of `code` has reached the change, and taken the version `chosen`. */
export interface Choice {
  readonly round: string
  readonly code: Code
  readonly chosen: Code
}

export interface Sent {
  readonly name: string
  readonly text: string
  readonly key: string | undefined
  readonly atMs: number
  isAccepted?: boolean
}

export interface Host {
  readonly now: () => number
  readonly after: (ms: number, action: () => void) => void
  /** Returns a function that stops the worker. The worker calls `beginRun` for each run. */
  readonly startWorker: (beginRun: () => Run) => (how: Outage["how"]) => void
  readonly send: (message: Sent, onAnswer: (isAccepted: boolean) => void) => void
}

export interface Probe {
  readonly starts: (key: string) => void
  /** Returns the result of a try, or throws its error. No two tries have the same outcome. */
  readonly ends: (step: Step) => string
  readonly sees: (text: string) => void
  readonly catches: (error: unknown) => void
}

export interface Run {
  readonly calls: (call: Call, isNested: boolean) => Probe
  readonly code: Code
  readonly limiter: Limiter
  readonly chooses: (round: string, chosen: Code) => Code
  /** Ends the handler: returns its result, or throws its error. */
  readonly ends: (outcome: Outcome) => string
}

export const timeIsUp = "time is up"

export const failure = (error: unknown): Outcome => ({ text: failureText(error), error })

export const pointOf = ({ id, type }: Event): string => `${type} ${id}`

export class Trial {
  readonly events: Array<Event> = []
  readonly sent: Array<Sent> = []
  /** The times at which workers were stopped. */
  readonly stops: Array<number> = []
  /** The time of each first call, also in a worker that is closing. */
  readonly firstCalls = new Map<string, number>()
  readonly choices: Array<Choice> = []
  /** The result or error of the job, or else its state. */
  result = ""
  /** The reason for which the job was stuck. The old code then takes over again. */
  stuck: Job<unknown, unknown>["stuck"]
  /** The limiter of the latest worker. */
  limiter = new Limiter()
  readonly #scenario: Scenario
  readonly #host: Host
  readonly #outages: Map<string, Outage>
  readonly #tries = new Map<string, number>()
  #stopWorker: ((how: Outage["how"]) => void) | undefined
  #runs = 0
  #endings = 0
  #code: Code = "old"

  constructor(scenario: Scenario, host: Host) {
    const { outages, workflow } = scenario
    this.#scenario = scenario
    this.#host = host
    this.#outages = new Map(outages.map((outage) => [outage.point, outage]))
    for (const { hasKeys, name, sends } of nodesOf(workflow).filter((node) => node.kind === "wait")) {
      for (const [index, ms] of sends.entries()) {
        const send = (): void => this.#send(name, `${name}:${index}`, hasKeys)
        host.after(ms, send)
        if (hasKeys) host.after(ms + 500, send)
      }
    }
    this.#start()
  }

  /** Looks at the job as an operator does, and returns true if it has ended or stays stuck. */
  inspect(job: Job<unknown, unknown> | undefined): boolean {
    if (job?.state === "completed" || job?.state === "failed") {
      this.result = job.state === "completed" ? String(job.result) : failureText(job.errors?.at(-1))
      return true
    }
    this.result = `no result: it is ${job?.state} (${job?.error ?? "no error"})`
    if (job?.stuck === undefined) return false
    this.stuck = job.stuck
    if (this.#code === "old") return true
    this.#stop({ how: "close", downMs: 0, deploys: "old" })
    return false
  }

  #send(name: string, text: string, hasKey: boolean): void {
    const message: Sent = { name, text, key: hasKey ? text : undefined, atMs: this.#host.now() }
    this.sent.push(message)
    this.#host.send(message, (isAccepted) => {
      message.isAccepted = isAccepted
    })
  }

  #start(): void {
    const worker = this.stops.length
    const code = this.#code
    const limiter = new Limiter()
    this.limiter = limiter
    this.#stopWorker = this.#host.startWorker(() => this.#beginRun(worker, code, limiter))
  }

  #stop({ deploys, downMs, how }: Omit<Outage, "point" | "afterMs">): void {
    const stopWorker = this.#stopWorker
    if (stopWorker === undefined) return
    this.#stopWorker = undefined
    this.#code = deploys ?? this.#code
    this.stops.push(this.#host.now())
    stopWorker(how)
    this.#host.after(downMs + 100, () => this.#start())
  }

  #record(event: Event): void {
    this.events.push(event)
    const outage = this.#outages.get(pointOf(event))
    if (outage === undefined) return
    this.#outages.delete(outage.point)
    if (outage.afterMs === 0) this.#stop(outage)
    else this.#host.after(outage.afterMs, () => this.#stop(outage))
  }

  #beginRun(worker: number, code: Code, limiter: Limiter): Run {
    const run = ++this.#runs
    if (isContended(this.#scenario, run)) {
      void limiter.promise(() => new Promise<void>((resolve) => this.#host.after(300, resolve)))
    }
    const idOf = numbering()
    const names: Array<string> = []
    let hasReturned = false
    const calls = (call: Call, isNested: boolean): Probe => {
      // All tries of an outer step share its nested steps.
      const id = isNested ? call.name : idOf(call)
      names.push(call.name)
      const occurrence = names.filter((name) => name === call.name).length
      const note = (type: Event["type"], outcome: Outcome): void => {
        // The code of a stopped worker goes on in this process, and a closing one may store a step.
        const isOver = worker !== this.stops.length || (hasReturned && type !== "starts")
        if (!isOver || type === "ends") {
          this.#record({ type, id, call, occurrence, isNested, run, code, atMs: this.#host.now(), ...outcome })
        }
      }
      if (!this.firstCalls.has(id)) this.firstCalls.set(id, this.#host.now())
      note("calls", { text: "" })
      return {
        starts: (key) => note("starts", { text: key }),
        ends: (step) => {
          const outcome = this.#try(step)
          note("ends", outcome)
          if (outcome.error !== undefined) throw outcome.error
          return outcome.text
        },
        sees: (text) => note("sees", { text }),
        catches: (error) => note("sees", { text: errorText(error), error })
      }
    }
    const chooses = (round: string, chosen: Code): Code => {
      if (worker === this.stops.length && !hasReturned) this.choices.push({ round, code, chosen })
      return chosen
    }
    const ends = ({ error, text }: Outcome): string => {
      hasReturned = true
      if (this.#scenario.failsOnce === true && ++this.#endings === 1) throw new Error("the handler has failed")
      // With `work`, a thrown error would run its step again.
      if (error !== undefined && this.#scenario.entry === "workflow") throw error
      return text
    }
    return { calls, code, limiter, chooses, ends }
  }

  #try({ failures, name, throws }: Step): Outcome {
    const count = (this.#tries.get(name) ?? 0) + 1
    this.#tries.set(name, count)
    const text = `try ${count} of ${name}`
    if (count > failures) return { text }
    const Thrown = throws === undefined ? Error : errorClasses[throws]
    const error = Object.assign(new Thrown(text), { name: "CardError", code: 51 })
    // No run may see a class that later runs could not restore.
    return { text: errorText(error), error }
  }
}
