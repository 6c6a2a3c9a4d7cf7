/**
 * Tries everything that leads out of a full quota or store, before any worker has made room. It has
 * a queue of its own, which shares the quota.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { isRefused, type RequestError } from "../../../../../src/features/queue/client/QueueClient.ts"
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { eventually, type Queue } from "../queues/operator.ts"
import { team } from "./Shape.ts"

export const probeQueue = `${team}probe`

/** Adds the jobs of the probe, while there is room. */
export const prepare = (queue: Queue): Effect.Effect<unknown, unknown> =>
  eventually(queue.addMany([
    { payload: "fails", id: "fails", attempts: 1, keep: 0 },
    { payload: "retried", id: "retried", delay: "1 day", keep: 0 },
    { payload: "removed", id: "removed", delay: "1 day", keep: 0 }
  ]))

/** Repeats an operator's call until it has an answer. Only a lack of room is a violation. */
export const change = (stage: Stage, queue: Queue, how: "retry" | "remove", id: string) =>
  eventually(Effect.catch(queue[how](id), (error) => {
    if (error._tag === "JobNotFound" || error._tag === "JobRunning") return Effect.void
    if (isRefused(error)) stage.fail("an operator can retry and remove jobs in a full queue", `${how} ${id}: ${error}`)
    return Effect.fail<RequestError>(error)
  }))

/** Lets a new worker report and end jobs, and retries and removes others. */
export const run = Effect.fnUntraced(function*(stage: Stage, program: Program, queue: Queue) {
  const startMs = stage.nowMs
  let hasFailed = false
  const worker = queue.work(
    Effect.fnUntraced(function*(id, { log, progress }) {
      const reported = Effect.andThen(
        Effect.andThen(progress(id), log(id)),
        Effect.all([queue.get(id), queue.logs(id)])
      )
      const [job, lines] = yield* Effect.orElseSucceed(reported, () => [Option.none(), []] as const)
      if ((Option.getOrUndefined(job)?.progress !== id || lines.at(-1) !== id) && !stage.troubles.has(startMs)) {
        stage.fail("a job reports in a full queue", `the progress or the log of the job "${id}" is missing`)
      }
      if (id !== "fails" || hasFailed) return id
      hasFailed = true
      return yield* Effect.fail("the job fails")
    }),
    { ttl: 3000 }
  )
  yield* change(stage, queue, "retry", "retried")
  yield* Effect.forkScoped(worker)
  const rest = eventually(queue.counts, ({ running, waiting }) => running + waiting === 0)
  yield* program.waitingFor("a new worker in a full queue", rest)
  yield* change(stage, queue, "retry", "fails")
  yield* change(stage, queue, "remove", "removed")
  yield* program.waitingFor("a retried job in a full queue", rest)
}, Effect.scoped)
