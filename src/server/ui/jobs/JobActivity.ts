/**
 * The route for the details of a job: its steps, its parent and children, its errors and its log.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Flows from "../../../features/queue/client/adding/Flows.ts"
import { LeaderClock } from "../../../features/queue/client/LeaderClock.ts"
import * as Lookup from "../../../features/queue/client/lookup/JobLookup.ts"
import { QueueClient } from "../../../features/queue/client/QueueClient.ts"
import { stepsOf } from "../../../features/queue/client/steps/StepList.ts"
import * as JobLogs from "../../../features/queue/client/working/JobLogs.ts"
import type { JobStep } from "../../../features/queue/model/Job.ts"
import { waitsInWords } from "../../../features/queue/model/JobStepWords.ts"
import { KeyValueClient } from "../../../layers/kv/KeyValueClient.ts"
import { answer, live, preview, query } from "./JobAnswers.ts"
import type { StepView } from "./Messages.ts"

/** The most child jobs in one answer. */
const childrenMax = 100

/**
 * The sort order of child jobs by state. Jobs that need attention come first, because an answer
 * lists at most `childrenMax` of them.
 */
const order = ["failed", "removed", "running", "delayed", "waiting", "completed"]

/** The number of steps in one answer. */
const stepsMax = 100

const toStep = ({ at, error, result, ...step }: JobStep): StepView => ({
  ...step,
  ...error && { error: { name: preview(error.name), message: preview(error.message) } },
  atMs: at?.getTime() ?? null,
  result: result === undefined ? null : preview(JSON.stringify(result))
})

/**
 * Returns one page of a job's steps: the page that begins at `from`, or by default the last one.
 */
export const pageOf = (steps: ReadonlyArray<JobStep>, from: number = Infinity) => {
  const stepsFrom = Math.max(0, Math.min(from, steps.length - stepsMax))
  return {
    steps: steps.slice(stepsFrom, stepsFrom + stepsMax).map(toStep),
    stepsFrom,
    stepCount: steps.length,
    waitsFor: waitsInWords(steps) ?? null
  }
}

const OneJob = Schema.Struct({
  queue: Schema.String,
  id: Schema.String,
  since: Schema.optionalKey(Schema.String),
  from: Schema.optionalKey(Schema.FiniteFromString.check(Schema.isInt()))
})

/** `GET /ui/queues/activity?queue=emails&id=welcome-ada`. A missing job gives empty lists. */
export const get = Effect.flatMap(query(OneJob), ({ from, id, queue: name, since }) => {
  const read = Effect.gen(function*() {
    const store = yield* KeyValueClient
    const queue = yield* QueueClient.make(store, new LeaderClock(store, yield* Clock.Clock), name)
    const job = yield* Lookup.get(queue.store, queue.keys, id, -1)
    const { steps = [] } = job === undefined ? {} : yield* stepsOf(queue, id, job.state)
    const { children = [], error, parent } = job === undefined
      ? {}
      : yield* Flows.relatives(queue, job, steps.length > 0)
    const { errors = [] } = job === undefined ? {} : yield* Lookup.errorsOf(queue.store, queue.keys, id)
    return {
      ...pageOf(steps, from),
      parent: parent ?? null,
      children: children.toSorted((a, b) => order.indexOf(a.state) - order.indexOf(b.state)).slice(0, childrenMax),
      childCount: children.length,
      completed: children.filter(({ state }) => state === "completed").length,
      failure: error ?? null,
      errors: errors.map(({ at, ...one }) => Object.assign(one, { atMs: at.getTime() })),
      logs: yield* JobLogs.read(queue, id)
    }
  })
  return live(since, read)
}).pipe(answer)
