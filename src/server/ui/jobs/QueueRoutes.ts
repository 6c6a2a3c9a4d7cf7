/** The routes of queues and their jobs. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { namesBelow } from "../../../features/coordination/NameListing.ts"
import * as Schedules from "../../../features/queue/client/adding/Schedules.ts"
import { JobNotFound } from "../../../features/queue/client/JobErrors.ts"
import { LeaderClock } from "../../../features/queue/client/LeaderClock.ts"
import * as Lookup from "../../../features/queue/client/lookup/JobLookup.ts"
import * as Pages from "../../../features/queue/client/lookup/JobPages.ts"
import * as RetryAndRemove from "../../../features/queue/client/managing/RetryAndRemove.ts"
import { makeKeys, QueueClient } from "../../../features/queue/client/QueueClient.ts"
import { retryMany } from "../../../features/queue/client/steps/Reopening.ts"
import * as JobQueue from "../../../features/queue/JobQueue.ts"
import { states } from "../../../features/queue/model/Job.ts"
import { timeMax } from "../../../features/queue/model/Limits.ts"
import { KeyValueClient } from "../../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../../layers/kv/ReservedPrefixes.ts"
import { answer, body, live, preview, query } from "./JobAnswers.ts"
import type { QueuedJobView, QueueScheduleView, QueueView, WithNulls } from "./Messages.ts"

/** The most requests to the store that a route runs at the same time. */
const concurrency = 16

/** The number of queues in one answer. */
const queuesMax = 100

/** The number of jobs or schedules in one answer. */
const jobsMax = 50

/** Lists leave out payloads and results that are longer than this, in characters or bytes. */
const shownMax = 4096

const Live = { since: Schema.optionalKey(Schema.String), after: Schema.optionalKey(Schema.String) }

const countsOf = (name: string) =>
  Effect.flatMap(
    JobQueue.make({ name }),
    ({ counts }) => Effect.map(counts, (found): QueueView => ({ name, ...found }))
  )

/** `GET /ui/queues` */
export const list = Effect.flatMap(query(Schema.Struct(Live)), ({ after, since }) => {
  const read = Effect.gen(function*() {
    const names = namesBelow(yield* KeyValueClient, prefixOf("queues"), after)
    const found = yield* Stream.runCollect(Stream.take(names, queuesMax + 1))
    const shown = found.slice(0, queuesMax)
    const queues = yield* Effect.forEach(shown, countsOf, { concurrency })
    return { queues, next: found.length > queuesMax ? shown.at(-1) ?? null : null }
  })
  return live(since, read)
}).pipe(answer)

const unlessLong = (text: string | undefined, max: number): string | null =>
  text === undefined || text.length > max ? null : text

const withNulls = <A extends object>(fields: A) =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, value ?? null])) as WithNulls<A>

const toJob = ({ at, payload, result, header, ...job }: Lookup.StoredJob, max: number): QueuedJobView => ({
  ...withNulls({ ...job, terms: header?.options, atMs: at?.getTime() }),
  attemptsMax: header?.options?.attempts ?? (header?.maxAttempts || null),
  payload: unlessLong(payload, max),
  result: unlessLong(result, max),
  isCut: [header?.payloadBytes ?? 0, payload?.length ?? 0, result?.length ?? 0].some((length) => length > max)
})

const JobsOfQueue = Schema.Struct({ ...Live, queue: Schema.String, state: Schema.Literals(states) })

/** `GET /ui/queues/jobs?queue=emails&state=failed` */
export const jobs = Effect.flatMap(query(JobsOfQueue), ({ after, queue, since, state }) => {
  const read = Effect.gen(function*() {
    const keys = yield* makeKeys(queue)
    const options = { after, limit: jobsMax, bytesMax: shownMax }
    const page = yield* Pages.page(yield* KeyValueClient, keys, state, options)
    return {
      queue: yield* countsOf(queue),
      jobs: page.jobs.map((job) => toJob(job, shownMax)),
      next: page.next ?? null
    }
  })
  return live(since, read)
}).pipe(answer)

const toSchedule = ({ next, payload = "", ...schedule }: JobQueue.JobSchedule<string>): QueueScheduleView => ({
  ...schedule,
  payload: preview(payload),
  nextMs: next.getTime() < timeMax ? next.getTime() : null
})

const OneQueue = Schema.Struct({ ...Live, queue: Schema.String })

/** `GET /ui/queues/schedules?queue=emails` */
export const schedules = Effect.flatMap(query(OneQueue), ({ after, queue, since }) => {
  const read = Effect.gen(function*() {
    const store = yield* KeyValueClient
    const keys = yield* makeKeys(queue)
    const position = after === undefined ? {} : { after: keys.schedules + after }
    const { items, more } = yield* store.range({ prefix: keys.schedules }, { ...position, limit: jobsMax })
    const found = items.map((entry) => toSchedule(Schedules.read(keys, entry)))
    return { schedules: found, next: more ? found.at(-1)?.name ?? null : null }
  })
  return live(since, read)
}).pipe(answer)

const OneJob = Schema.Struct({ queue: Schema.String, id: Schema.String })

/** `GET /ui/queues/job?queue=emails&id=welcome-ada` */
export const job = Effect.gen(function*() {
  const { id, queue } = yield* query(OneJob)
  const found = yield* Lookup.get(yield* KeyValueClient, yield* makeKeys(queue), id)
  return found !== undefined ? toJob(found, Infinity) : yield* new JobNotFound({ queue, id })
}).pipe(answer)

/** `POST /ui/queues/retry`, `restart` and `remove`, with the queue and the id in the body. */
export const changeJob = (action: "retry" | "restart" | "remove") =>
  Effect.gen(function*() {
    const { id, queue } = yield* body(OneJob)
    yield* (yield* JobQueue.make({ name: queue }))[action](id)
    return {}
  }).pipe(answer)

/** `POST /ui/queues/pause` and `/ui/queues/resume`, with the queue in the body. */
export const changeQueue = (action: "pause" | "resume") =>
  Effect.gen(function*() {
    const { queue } = yield* body(Schema.Struct({ queue: Schema.String }))
    yield* (yield* JobQueue.make({ name: queue }))[action]
    return {}
  }).pipe(answer)

const Removal = Schema.Struct({ queue: Schema.String, force: Schema.optionalKey(Schema.Boolean) })

/** `POST /ui/queues/drain` and `/ui/queues/delete`, with the queue in the body. */
export const removeJobs = (action: "drain" | "delete") =>
  Effect.gen(function*() {
    const { force, queue: name } = yield* body(Removal)
    const queue = yield* JobQueue.make({ name })
    return { count: yield* action === "drain" ? queue.drain : queue.delete({ force }) }
  }).pipe(answer)

/**
 * The most jobs that one request changes. The dashboard shows the progress, and sends further
 * requests for the rest.
 */
const changedMax = 1000

const AllJobs = Schema.Struct({ queue: Schema.String, upTo: Schema.optionalKey(Schema.String) })

/** `POST /ui/queues/retry-failed` */
export const retryFailed = Effect.gen(function*() {
  const { queue, upTo } = yield* body(AllJobs)
  const store = yield* KeyValueClient
  const client = yield* QueueClient.make(store, new LeaderClock(store, yield* Clock.Clock), queue)
  const done = yield* retryMany(client, { upTo, limit: changedMax })
  return { count: done.count, upTo: done.upTo ?? null, ...done.refused > 0 && { refused: done.refused } }
}).pipe(answer)

/** `POST /ui/queues/remove-failed` and `retry-delayed`. */
export const changeAll = (action: "retry" | "remove", state: "failed" | "delayed") =>
  Effect.gen(function*() {
    const { queue, upTo } = yield* body(AllJobs)
    const keys = yield* makeKeys(queue)
    const done = yield* RetryAndRemove.changeMany(yield* KeyValueClient, keys, action, {
      state,
      upTo,
      limit: changedMax
    })
    return { count: done.count, upTo: done.upTo ?? null }
  }).pipe(answer)
