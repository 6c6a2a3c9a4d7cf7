/** Sends the messages of a scenario, stops its workers, and records what the work observes. */
import { type Call, errorText, nodesOf, numbering, type Outage, type Scenario, type Step } from "./Workflow.ts"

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
  readonly atMs: number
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
  readonly returns: () => void
}

export const timeIsUp = "time is up"

export const pointOf = ({ id, type }: Event): string => `${type} ${id}`

export class Trial {
  readonly events: Array<Event> = []
  readonly sent: Array<Sent> = []
  /** The times at which workers were stopped. */
  readonly stops: Array<number> = []
  /** The time of each first call, also in a worker that is closing. */
  readonly firstCalls = new Map<string, number>()
  /** The result of the job, or else its state. */
  result = ""
  readonly #host: Host
  readonly #outages: Map<string, Outage>
  readonly #tries = new Map<string, number>()
  #stopWorker: ((how: Outage["how"]) => void) | undefined
  #runs = 0

  constructor({ outages, workflow }: Scenario, host: Host) {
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

  #send(name: string, text: string, hasKey: boolean): void {
    const message: Sent = { name, text, key: hasKey ? text : undefined, atMs: this.#host.now() }
    this.sent.push(message)
    this.#host.send(message, (isAccepted) => {
      message.isAccepted = isAccepted
    })
  }

  #start(): void {
    const worker = this.stops.length
    this.#stopWorker = this.#host.startWorker(() => this.#beginRun(worker))
  }

  #stop({ downMs, how }: Outage): void {
    const stopWorker = this.#stopWorker
    if (stopWorker === undefined) return
    this.#stopWorker = undefined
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

  #beginRun(worker: number): Run {
    const run = ++this.#runs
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
          this.#record({ type, id, call, occurrence, isNested, run, atMs: this.#host.now(), ...outcome })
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
    const returns = (): void => {
      hasReturned = true
    }
    return { calls, returns }
  }

  #try({ failures, name }: Step): Outcome {
    const count = (this.#tries.get(name) ?? 0) + 1
    this.#tries.set(name, count)
    const text = `try ${count} of ${name}`
    if (count > failures) return { text }
    const error = Object.assign(new Error(text), { name: "CardError", code: 51 })
    return { text: errorText(error), error }
  }
}
