/**
 * Lets an operator retry jobs that have failed steps. To *reopen* a stored failure means to remove
 * it from the history, so that its step runs again. In a workflow, that is allowed only if no call
 * (step, sleep or wait) has begun after the failure. Otherwise the step might succeed this time,
 * while the history still has the calls with which the handler reacted to its failure.
 */
import * as Array from "effect/Array"
import * as Effect from "effect/Effect"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import { operationsMax } from "../../../../layers/kv/model/Limits.ts"
import { refusalsInWords } from "../../model/JobStepWords.ts"
import { fits } from "../../model/QueueKeys.ts"
import { encodeOrdered, parsePath, pathOf, unreadKey } from "../../model/StepRecords.ts"
import { failedStep, JobNotFound, JobRunning, named } from "../JobErrors.ts"
import * as Lookup from "../lookup/JobLookup.ts"
import { changeFailed } from "../managing/DrainAndDelete.ts"
import { changeMany, changeOne, type Options, total } from "../managing/RetryAndRemove.ts"
import { isRefused, type QueueClient } from "../QueueClient.ts"
import * as History from "./records/History.ts"
import { read } from "./records/StepLookup.ts"

interface Found {
  readonly path: string
  readonly kind: string
  readonly failure: History.Failure
}

const failureKinds: ReadonlySet<string> = new Set(["failed", "attempt", "retried"])

const failuresIn = (records: History.Records): ReadonlyArray<Found> =>
  [...records].flatMap(([path, record]) => {
    const { kind, name } = parsePath(path)
    return failureKinds.has(kind) && name !== "" ? [{ path, kind, failure: History.failureIn(record) }] : []
  })

const isOf = (step: string | undefined) => ({ failure }: Found): boolean => parsePath(failure.call).name === step

const isOfWorkflow = ({ failure }: Found): boolean => failure.isFinal === true

const isWorkflow = (records: History.Records): boolean =>
  [...records].some(([path, { text }]) => path.startsWith("note/") && (JSON.parse(text) as History.Note).isWorkflow) ||
  failuresIn(records).some(isOfWorkflow)

/** Returns the failures after which no call has begun. Those of inner steps come first. */
const unfollowed = (records: History.Records): ReadonlyArray<Found> => {
  const timelines = new Map(History.read(records))
  const within = (scope: string): ReadonlyArray<Found> => {
    const { entries, lastBegunAt } = timelines.get(scope) ?? new History.Timeline()
    timelines.delete(scope)
    return entries.slice(lastBegunAt).flatMap(({ call, failure, path }) => {
      const { kind, name } = parsePath(call)
      return failure === undefined ? [] : within(`${kind}/${name}`).concat({ path, kind: "failed", failure })
    })
  }
  return within("")
}

const recordsOf = (queue: QueueClient, id: string) =>
  Effect.map(read(queue, id), (stored): History.Records => stored?.records ?? new Map())

/**
 * Returns the operations that reopen failures and reset their steps' attempts, in batches that each
 * fit into a transaction.
 */
const reopening = (prefix: string, all: ReadonlyArray<Found>, nowMs: number) =>
  Array.chunksOf(all, operationsMax / 8).map((some) => {
    const failures = some.flatMap(({ failure, kind }) => kind === "failed" ? [failure] : []).toReversed()
    const attempts = failures.map(({ call }) => Txn.delete({ prefix: prefix + History.attemptsPath(call) }))
    const reopened = [...History.reopenedRecords(failures)]
    return {
      deletes: [...some.map(({ path }) => Txn.delete(prefix + path)), ...attempts],
      puts: reopened.map(([path, text]) => Txn.put(prefix + path, encodeOrdered(nowMs, text)))
    }
  })

/** Reopens failures. Returns false if the job's key has changed since it was looked up. */
const reopen = Effect.fnUntraced(function*(queue: QueueClient, { entry, id }: Lookup.Place, all: ReadonlyArray<Found>) {
  const write = (operations: ReadonlyArray<Txn.Operation<unknown>>) =>
    queue.store.txn(Txn.if(Txn.revision(entry.key).is(entry.revision)).then(...operations))
  // Reopening deletes each failure, and writes a `retried/` record in its place. If a full store
  // refuses those records, a job run by `work` can do without them. A workflow can't: they are the
  // only remaining proof that the reopened steps had begun. Without them, an earlier failure could
  // look as if no call had followed it, and could wrongly be reopened too.
  const needsRoom = all.some(isOfWorkflow)
  for (const { deletes, puts } of reopening(queue.keys.stepsOf(id), all, yield* queue.clock.nowMs)) {
    const whole = write([...deletes, ...puts])
    const { succeeded } = yield* needsRoom ? whole : Effect.catchIf(whole, isRefused, () => write(deletes))
    if (!succeeded) return false
  }
  return true
})

const refuse = ({ keys }: QueueClient, id: string, step: string) =>
  malformed(
    `${named({ queue: keys.name, id })} has gone on after step ${JSON.stringify(step)} failed, so its outcome stays; `
      + "restart the job to run all its steps again, or remove it"
  )

/**
 * Prepares the retry of a failed workflow by reopening its failures. If the workflow ended with a
 * step's failure that can't be reopened, changes nothing and returns the name of that step.
 */
const prepare = Effect.fnUntraced(function*(queue: QueueClient, place: Lookup.Place) {
  const { keys, store } = queue
  const prefix = `${keys.stepsOf(place.id)}failed/`
  if (!fits(prefix) || (yield* store.range({ prefix }, { countOnly: true })).count === 0) return undefined
  const records = yield* recordsOf(queue, place.id)
  if (!isWorkflow(records)) return undefined
  const { errors } = yield* Lookup.errorsOf(store, keys, place.id)
  const step = failedStep(Lookup.read(keys, place).header?.attempts ?? 0, errors)
  const open = unfollowed(records)
  if (failuresIn(records).findLast(isOf(step))?.kind === "failed" && !open.some(isOf(step))) return step
  yield* reopen(queue, place, open)
  return undefined
})

/**
 * Refuses to retry a completed workflow. The job may have completed just before the operator's
 * retry arrived, and its steps must not run again then.
 */
const keepCompleted = Effect.fnUntraced(function*(queue: QueueClient, { id, state }: Lookup.Place) {
  const { keys } = queue
  if (state !== "completed" || !fits(unreadKey(keys, id)) || !isWorkflow(yield* recordsOf(queue, id))) return
  return yield* malformed(`${named({ queue: keys.name, id })} has completed; to run all its steps again, restart it`)
})

export const retry = Effect.fnUntraced(function*(queue: QueueClient, id: string) {
  const before = Effect.fnUntraced(function*(place: Lookup.Place) {
    yield* keepCompleted(queue, place)
    const step = place.state === "failed" ? yield* prepare(queue, place) : undefined
    if (step !== undefined) return yield* refuse(queue, id, step)
  })
  yield* changeOne(queue.store, queue.keys, id, "retry", { before })
})

const hasSteps = ({ keys, store }: QueueClient) =>
  Effect.map(store.range({ prefix: keys.steps }, { countOnly: true }), ({ count }) => count > 0)

/**
 * Retries failed jobs. Skips workflows whose failure can't be reopened, and counts them as
 * `refused`.
 */
export const retryMany = Effect.fnUntraced(function*(queue: QueueClient, options: Pick<Options, "upTo" | "limit">) {
  let refused = 0
  const admit = Effect.fnUntraced(function*(place: Lookup.Place) {
    const step = yield* prepare(queue, place)
    if (step !== undefined) refused++
    return step === undefined
  })
  const chosen = (yield* hasSteps(queue)) ? { ...options, admit } : options
  const progress = yield* changeMany(queue.store, queue.keys, "retry", chosen)
  return { ...progress, refused }
})

export const retryFailed = Effect.fnUntraced(function*(queue: QueueClient) {
  // Let the servers retry the jobs if none has steps. That is faster, but the servers don't read
  // histories, so they can't reopen failures.
  if (!(yield* hasSteps(queue))) return yield* changeFailed(queue, "retry")
  const progress = yield* retryMany(queue, {})
  if (progress.refused > 0) {
    yield* Effect.logWarning(`in queue ${JSON.stringify(queue.keys.name)}, ${refusalsInWords(progress.refused)}`)
  }
  return yield* total(progress)
})

/** Reopens the errors of a step while its job does not run, and then retries the job. */
export const retryStep = Effect.fnUntraced(function*(queue: QueueClient, id: string, step: string) {
  const { keys, store } = queue
  const job = { queue: keys.name, id }
  const place = yield* Lookup.find(store, keys, id)
  if (place === undefined) return yield* new JobNotFound(job)
  if (place.entry.key.startsWith(keys.running)) return yield* new JobRunning(job)
  if (place.state === "completed") {
    return yield* malformed(`${named(job)} has completed; a retry would run all its steps`)
  }
  const records = yield* recordsOf(queue, id)
  const failures = failuresIn(records)
  const found = failures.filter(isOf(step))
  if (found.length === 0) return yield* malformed(`${named(job)} has no failed step ${JSON.stringify(step)}`)
  const results = [pathOf("step", step), pathOf("transaction", step), found.at(-1)?.failure.scope ?? ""]
  const finished = results.find((path) => records.has(path))
  if (finished !== undefined) {
    const name = JSON.stringify(parsePath(finished).name)
    return yield* malformed(`${named(job)} has finished step ${name}, whose result stays; add a new job instead`)
  }
  const isStrict = isWorkflow(records) && found.some(({ kind }) => kind === "failed")
  const open = isStrict ? unfollowed(records) : found.filter(({ kind }) => kind !== "retried")
  if (isStrict && !open.some(isOf(step))) return yield* refuse(queue, id, step)
  if (!(yield* reopen(queue, place, open))) return yield* new JobRunning(job)
  const before = (now: Lookup.Place) => keepCompleted(queue, now)
  yield* Effect.catchTag(changeOne(store, keys, id, "retry", { before }), "JobRunning", () => Effect.void)
})
