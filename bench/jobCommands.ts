/**
 * Measures the commands of job queues on the state machine alone: the processor time of each
 * command with 200,000 jobs, and the memory of a job. No command should take more than 5 ms.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { GCProfiler, setFlagsFromString } from "node:v8"
import { runInNewContext } from "node:vm"
import { jobsOf } from "../src/features/queue/client/working/WorkReporter.ts"
import type { StoredOptions } from "../src/features/queue/model/Job.ts"
import { codecs } from "../src/features/queue/model/JobCodecs.ts"
import {
  type Action,
  type DispatchedJob,
  type Outcome,
  toCommands,
  weightOf
} from "../src/features/queue/model/JobCommands.ts"
import { childKeepMs, flowPartMax, jobsMax } from "../src/features/queue/model/Limits.ts"
import { keysOf } from "../src/features/queue/model/QueueKeys.ts"
import { decodeHeader, encodeHeader } from "../src/features/queue/model/QueueRecords.ts"
import { execute, keysIn } from "../src/features/queue/server/JobExecution.ts"
import { LocalStore } from "../src/layers/kv/store/LocalStore.ts"
import { levelMax } from "../src/support/Features.ts"

const many = 200_000
const hourMs = 3_600_000
const keys = keysOf("bench")
const completed: Outcome = { _tag: "Completed", result: Buffer.from("null") }

/** Linux updates the time of a thread only at each tick, or when it is asked for the process's. */
const threadMs = (): number => {
  process.cpuUsage()
  const { system, user } = process.threadCpuUsage()
  return (system + user) / 1000
}

setFlagsFromString("--expose-gc")
const collect: () => void = runInNewContext("gc")

/** Values are outside of the heap. One collection leaves some garbage. */
const memoryBytes = (): number => {
  for (let i = 0; i < 3; i++) collect()
  const { arrayBuffers, heapUsed } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

const idOf = (n: number, length = 36): string => String(n * 7919 % 1_000_003).padStart(length, "0")
const numbers = (length: number): Array<number> => Array.from({ length }, (_, n) => n)
const headerOf = (options?: StoredOptions, payloadBytes = 100): Buffer =>
  Buffer.from(encodeHeader({ attempts: 0, payloadBytes, isCustomId: false, maxAttempts: 0, options }))

interface Jobs {
  readonly count?: number
  readonly bytes?: number
  readonly idLength?: number
  readonly dueMs?: number
  readonly options?: (n: number) => StoredOptions
}

/** A store with one queue. It gets the commands that clients and the leader would send. */
class Machine {
  readonly store = new LocalStore(64 << 20)
  /** The milliseconds of each command without a garbage collection, by its kind. */
  readonly times = new Map<string, Array<number>>()
  nowMs = 1.8e12
  #index = 0
  #given: ReadonlyArray<DispatchedJob> = []

  constructor() {
    this.store.raiseLevel(levelMax)
    this.store.onJobs((news) => void (this.#given = news?.served[0]?.jobs ?? []))
  }

  get keys() {
    return keysIn(this.store.state, ++this.#index)
  }

  /** Returns the memory and the counted size of a job, without history. */
  weigh(beforeBytes: number) {
    const { state } = this.store
    state.compact(state.revision)
    state.compacted.trim(0)
    return { memory: Math.round((memoryBytes() - beforeBytes) / many), counted: Math.round(state.bytes / many) }
  }

  /** Returns true if the command has changed something. */
  run(kind: string, action: Action): boolean {
    const bytes = codecs.command.encode({ _tag: "Jobs", queue: keys.name, timeMs: this.nowMs, action })
    const collector = new GCProfiler()
    collector.start()
    const startMs = threadMs()
    const command = codecs.command.decode(bytes)
    const result = command._tag === "Jobs" ? execute(this.store.state, command, ++this.#index) : command
    this.store.publish()
    const ms = threadMs() - startMs
    if (result._tag !== "Jobs" && result._tag !== "ChangedJobs") throw new Error(JSON.stringify(result))
    const times = this.times.get(kind) ?? []
    if (collector.stop().statistics.length === 0) times.push(ms)
    this.times.set(kind, times)
    const due = this.store.compactionDue()
    if (due !== undefined) this.store.state.compact(due)
    return this.store.state.revision === this.#index
  }

  add({ bytes = 100, count = many, dueMs, idLength, options }: Jobs): void {
    const element = Buffer.alloc(bytes, "1")
    const jobAt = (n: number) => (
      { id: idOf(n, idLength), element, ticket: headerOf(options?.(n), bytes), ...(dueMs !== undefined && { dueMs }) }
    )
    const jobs = numbers(count).map(jobAt)
    for (
      const part of toCommands(
        jobs,
        ({ id, ticket }) => bytes + id.length + ticket.length,
        ({ id }) => weightOf(keys.root + id)
      )
    ) {
      this.run("Add", { _tag: "Add", jobs: part })
    }
  }

  /** Ends attempts, and returns the next jobs. */
  ask(
    worker: string,
    jobs: ReadonlyArray<DispatchedJob>,
    outcome: Outcome,
    capacity = jobsMax
  ): ReadonlyArray<DispatchedJob> {
    for (const key of [keys.worker(worker), keys.hostOf(worker)]) if (!this.keys.get(key)) this.keys.put(key, "")
    const ends = jobs.map(({ id, revision }) => ({ id, revision, outcome }))
    this.run("Work", { _tag: "Work", worker, ends, capacity, ahead: 0, attempts: 10, canReceive: false })
    return this.#given
  }

  /** Runs all jobs that wait. */
  work(outcome: Outcome, onJob?: (job: DispatchedJob) => void): void {
    const text = "error" in outcome ? outcome.error?.length ?? 0 : 0
    const held = [...this.ask("w", [], outcome)]
    while (held.length > 0) {
      const [part = []] = toCommands(
        held,
        ({ payload }) => payload.length + text,
        ({ header, id }) => jobsOf(keys, { id, header: decodeHeader(header) }, outcome)
      )
      if (onJob !== undefined) part.forEach(onJob)
      held.push(...this.ask("w", held.splice(0, part.length), outcome))
    }
  }

  /** Does the leader's work an hour later, and checks the keys below a prefix. */
  keep(prefix?: string): void {
    this.nowMs += hourMs
    const suspects = prefix === undefined ? [] : this.keys.first(prefix, Infinity).map(({ key }) => key)
    for (const part of [...toCommands(suspects, () => 0, weightOf), []]) {
      while (this.run("Keep", { _tag: "Keep", keys: part }));
    }
  }

  /** Adds a flow with so many children, and runs it. */
  flow(children: number, result: Uint8Array): void {
    const queue = keys.name
    const id = "root"
    const element = Buffer.from("1")
    const childAt = (index: number) => ({
      queue,
      id: idOf(index),
      parent: { queue, id, index },
      element,
      ticket: headerOf({ children: 0, keepMs: childKeepMs }),
      isBrief: true
    })
    const root = { queue, id, element, ticket: headerOf({ children }) }
    const jobs = [
      root,
      ...numbers(children).map(childAt)
    ]
    for (let at = 0; at < jobs.length; at += flowPartMax) {
      const part = jobs.slice(at, at + flowPartMax)
      const isLast = at + flowPartMax >= jobs.length
      this.run("Part", { _tag: "Flow", step: { _tag: "Part", id, token: "t", jobs: part, isLast } })
    }
    for (let round = 0; round < 3; round++) {
      for (let at = jobs.length; at > 0; at -= flowPartMax) {
        const part = jobs.slice(Math.max(0, at - flowPartMax), at).map(({ id }) => ({ queue, id }))
        while (this.run("Follow", { _tag: "Flow", step: { _tag: "Follow", jobs: part } }));
      }
      this.work({ _tag: "Completed", result })
    }
  }
}

/** Each case calls `weigh` when all its jobs are in a state whose memory it measures. */
const cases: Record<string, (machine: Machine, weigh: (state: string) => void) => void> = {
  "delayed, due at once": (machine, weigh) => {
    machine.add({ dueMs: machine.nowMs + 1 })
    machine.keep()
    weigh("waiting job")
    machine.work(completed)
  },
  "failed": (machine, weigh) => {
    machine.add({})
    machine.work({ _tag: "Failed", error: "e".repeat(1000) })
    weigh("failed job with an error of 1,000 bytes")
  },
  "1,000 workers die": (machine) => {
    machine.add({})
    const workers = numbers(1000).map((n) => `w${n}`)
    for (const worker of workers) while (machine.ask(worker, [], completed, many / 1000).length > 0);
    for (const worker of workers) machine.keys.delete(keys.worker(worker))
    machine.keep(keys.running)
  },
  "drained": (machine) => {
    machine.add({})
    const upTo = { addedUpTo: Number.MAX_SAFE_INTEGER, placedUpTo: Number.MAX_SAFE_INTEGER }
    while (machine.run("Bulk", { _tag: "Bulk", state: "waiting", isRetry: false, ...upTo }));
  },
  "records expire": (machine, weigh) => {
    machine.add({ options: () => ({ keepMs: 1000 }) })
    machine.work(completed)
    weigh("kept record")
    machine.keep()
  },
  "groups, all options": (machine) => {
    const options = { attempts: 3, backoff: { firstMs: 1, factor: 2, longestMs: 9 }, priority: 1, keepMs: 1000 }
    machine.add({ dueMs: 1, options: (n) => ({ ...options, group: { name: `g${n % 50_000}`, limit: 1 } }) })
    machine.keep()
    machine.work(completed)
  },
  "logs, 16 limits": (machine) => {
    for (const key of numbers(16).map((n) => `${keys.limits}${many + n}-1000`)) {
      for (const one of [key, `${keys.limitedBy(key)}w`]) machine.keys.put(one, "")
    }
    machine.add({ count: many / 20 })
    const lines = Buffer.from(`"${"l".repeat(1000)}"\n`.repeat(60))
    machine.work(completed, ({ id, revision }) => machine.run("Log", { _tag: "Log", worker: "w", id, revision, lines }))
    machine.keep()
  },
  "payloads of 1 MiB": (machine) => {
    machine.add({ count: 128, bytes: 1 << 20, options: () => ({ keepMs: 1000 }) })
    machine.work(completed)
    machine.keep()
  },
  "ids of 3,900 bytes": (machine) => {
    machine.add({ count: many / 20, idLength: 3900, dueMs: 1, options: () => ({ keepMs: 1000 }) })
    machine.keep()
    machine.work(completed)
    machine.keep()
  },
  "flow of 10,000": (machine) => machine.flow(many / 20 - 1, Buffer.from("1")),
  "flow, results of 1 MiB": (machine) => machine.flow(40, Buffer.alloc(1 << 20, "1"))
}

export const bench = Effect.gen(function*() {
  yield* Console.log("processor time of a command in ms, except for commands with a garbage collection")
  const rows: Array<object> = []
  const bytes: Record<string, object> = {}
  // Node compiles the code meanwhile.
  new Machine().flow(500, Buffer.from("1"))
  for (const [name, run] of Object.entries(cases)) {
    yield* Console.log(name)
    const machine = new Machine()
    const before = memoryBytes()
    run(machine, (state) => void (bytes[state] = machine.weigh(before)))
    for (const [kind, times] of machine.times) {
      const sorted = times.toSorted((a, b) => a - b)
      const [p50, p99, max] = [0.5, 0.99, 1].map((part) =>
        Number(sorted[Math.ceil(part * times.length) - 1]?.toFixed(2))
      )
      rows.push({ name, kind, commands: times.length, p50, p99, max })
    }
  }
  yield* Console.table(rows)
  yield* Console.log("bytes of a job with a payload of 100 bytes")
  yield* Console.table(bytes)
  return { rows, bytes }
})
