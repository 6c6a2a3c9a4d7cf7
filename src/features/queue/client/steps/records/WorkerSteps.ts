/**
 * The state that all jobs of one worker share for their steps: it batches the commands that store
 * steps, and caches histories. A job's *history* is the stored records of its steps.
 */
import * as Effect from "effect/Effect"
import { type NewStep, weightOf } from "../../../model/JobCommands.ts"
import type { ErrorClass } from "../../../model/JobOptions.ts"
import { cachedStepBytesMax } from "../../../model/Limits.ts"
import type { WarnOfRoom } from "../../ParkedEnds.ts"
import type { QueueClient } from "../../QueueClient.ts"
import { shared } from "../../SharedCommands.ts"
import type { StepSlots } from "../StepSlots.ts"
import type { StoredSteps } from "./StepLookup.ts"

/** A worker, as the steps of its jobs see it. */
export interface StepWorker {
  readonly queue: QueueClient
  readonly steps: WorkerSteps
  readonly slots: StepSlots
  readonly isStopping: boolean
  readonly warnOfRoom: WarnOfRoom
  /** Runs an effect in the background, until the worker closes. */
  readonly later: (effect: Effect.Effect<void>) => void
}

const sum = (steps: ReadonlyArray<NewStep>, of: (step: NewStep) => number): number =>
  steps.reduce((total, step) => total + of(step), 0)

/** The estimated memory that a cached record or job needs in addition to its texts. */
const overheadBytes = 150

const warningsMax = 100

const sizeOf = ({ children, records }: StoredSteps): number => {
  let bytes = 4 * overheadBytes
  for (const [path, { text }] of records) bytes += overheadBytes + path.length + text.length
  for (const { results = "" } of children.values()) bytes += overheadBytes + results.length
  return bytes
}

export class WorkerSteps {
  readonly #queue: QueueClient
  /** The histories of jobs that will run again, the least recently used first. */
  readonly #cache = new Map<string, { readonly steps: StoredSteps; readonly bytes: number }>()
  #cachedBytes = 0
  readonly #warnings = new Set<string>()
  readonly errors: ReadonlyArray<ErrorClass>
  /**
   * True after a full store has refused a step, until `StepJournal` finds room again. Meanwhile, a
   * job that has no stored steps yet is postponed, so that the remaining room goes to jobs that
   * have begun.
   */
  isShortOfRoom = false

  /**
   * Stores some records of one job. They are batched into one command with the records of other
   * jobs. Returns true if the first of the given records was not stored before.
   */
  readonly add = shared<ReadonlyArray<NewStep>>(
    (groups) =>
      Effect.map(
        this.#queue.send({ _tag: "Steps", steps: groups.flat(), isShortOfRoom: this.isShortOfRoom }),
        ({ areNew }) => {
          const flags = [...areNew]
          return groups.map(({ length }) => flags.splice(0, length)[0] === true)
        }
      ),
    (steps) => sum(steps, ({ id, name, value }) => id.length + name.length + value.length),
    (steps) => sum(steps, ({ id, name }) => weightOf(this.#queue.keys.root + id + name))
  )

  constructor(queue: QueueClient, errors: ReadonlyArray<ErrorClass> = []) {
    this.#queue = queue
    this.errors = errors
  }

  /** Removes a history from the cache, and returns it. */
  take(id: string): StoredSteps | undefined {
    const cached = this.#cache.get(id)
    this.#cache.delete(id)
    this.#cachedBytes -= cached?.bytes ?? 0
    return cached?.steps
  }

  keep(id: string, steps: StoredSteps): void {
    this.take(id)
    const bytes = sizeOf(steps)
    if (steps.records.size === 0 || bytes > cachedStepBytesMax) return
    this.#cache.set(id, { steps, bytes })
    this.#cachedBytes += bytes
    for (const oldest of this.#cache.keys()) {
      if (this.#cachedBytes <= cachedStepBytesMax) break
      this.take(oldest)
    }
  }

  /** Logs a warning about the handler once per worker, because every job would repeat it. */
  warnOnce(problem: string): Effect.Effect<void> {
    if (this.#warnings.has(problem) || this.#warnings.size >= warningsMax) return Effect.void
    this.#warnings.add(problem)
    return Effect.logWarning(`a job of queue ${JSON.stringify(this.#queue.keys.name)} ${problem}`)
  }
}
