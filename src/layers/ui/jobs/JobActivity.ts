/** The route for the steps, the flow, the errors and the log of a job. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { KeyValueClient } from "../../kv/KeyValueClient.ts"
import * as Flows from "../../queue/client/Flows.ts"
import * as JobLogs from "../../queue/client/JobLogs.ts"
import * as Lookup from "../../queue/client/JobLookup.ts"
import { LeaderClock } from "../../queue/client/LeaderClock.ts"
import { makeKeys, QueueClient } from "../../queue/client/QueueClient.ts"
import { stepsOf } from "../../queue/client/StepLookup.ts"
import type { JobStep } from "../../queue/model/Job.ts"
import { answer, live, query } from "./JobAnswers.ts"

/** The number of children in one answer. */
const childrenMax = 100

/** Children that need attention come first, because an answer may not have all. */
const order = ["failed", "removed", "running", "delayed", "waiting", "completed"]

/** The number of characters of a step's result in an answer. */
const resultMax = 200

const toStep = ({ at, result, ...step }: JobStep) => {
  const json = result === undefined ? null : JSON.stringify(result)
  const shown = json !== null && json.length > resultMax ? `${json.slice(0, resultMax).replace(/\p{Cs}$/u, "")}…` : json
  return { ...step, atMs: at?.getTime() ?? null, result: shown }
}

const OneJob = Schema.Struct({ queue: Schema.String, id: Schema.String, since: Schema.optionalKey(Schema.String) })

/** `GET /ui/queues/activity?queue=emails&id=welcome-ada`. A job that is gone has nothing. */
export const get = Effect.flatMap(query(OneJob), ({ id, queue: name, since }) => {
  const read = Effect.gen(function*() {
    const store = yield* KeyValueClient
    const queue = new QueueClient(store, new LeaderClock(store, yield* Clock.Clock), yield* makeKeys(name))
    const job = yield* Lookup.get(queue.store, queue.keys, id, -1)
    const { steps = [] } = job === undefined ? {} : yield* stepsOf(queue, id)
    const { children = [], error, parent } = job === undefined
      ? {}
      : yield* Flows.relatives(queue, job, steps.length > 0)
    const { errors = [] } = job === undefined ? {} : yield* Lookup.errorsOf(queue.store, queue.keys, id)
    return {
      steps: steps.map(toStep),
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
