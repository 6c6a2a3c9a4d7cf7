/**
 * Implements `job.waitForChildren`, which adds children to a running job and waits for their
 * results. The handler runs from its start again after a wait, so one such *call* is repeated in
 * several *runs* of the handler.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type { JobRef, Range } from "../../../model/JobCommands.ts"
import type { ChildJob } from "../../../model/JobOptions.ts"
import { flowJobsMax, flowLevelsMax, timeMax } from "../../../model/Limits.ts"
import { pathOf, type StepRecord } from "../../../model/StepRecords.ts"
import * as Children from "../../Children.ts"
import { type JobFailed, Unrecoverable } from "../../JobErrors.ts"
import { failureBelow } from "../../lookup/JobLookup.ts"
import type { Wait } from "../order/OpenWaits.ts"
import type { Call } from "../order/Sequencer.ts"
import type { Gate } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"
import type { CallScope } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"

const rangeOf = ({ text }: StepRecord): Range => JSON.parse(text)

const refOf = ({ job, queue }: JobSteps): JobRef => ({ queue: queue.keys.name, id: job.id })

const refuseIf = (problem: string | undefined): Effect.Effect<void, Unrecoverable> =>
  problem === undefined ? Effect.void : Effect.fail(new Unrecoverable(problem))

/**
 * Returns the range of indexes that this call's children have among all children of the job. The
 * range is stored in the history before the children are added, so later runs use the same one.
 */
const place = Effect.fnUntraced(function*(run: JobSteps, path: string, count: number) {
  const { job, journal, queue } = run
  const known = journal.known(path)
  if (known !== undefined) return rangeOf(known)
  const { children: added, depth } = yield* journal.patiently(Children.placeOf(queue, job.id))
  const tooDeep =
    `a flow has at most ${flowLevelsMax} levels; children without a queue run the same work as their parent`
  yield* refuseIf(count > 0 && depth + 1 >= flowLevelsMax ? tooDeep : undefined)
  if (run.nextChild === undefined) {
    const ranges = [...journal.records].flatMap(([other, record]) =>
      other.startsWith("children/") ? rangeOf(record) : []
    )
    run.nextChild = Math.max(0, ...ranges.map((range) => range.from + range.count))
  }
  const from = Math.max(added, run.nextChild)
  yield* refuseIf(from + count > flowJobsMax ? `a job has at most ${flowJobsMax} children` : undefined)
  run.nextChild = from + count
  return rangeOf(yield* journal.write({ path, text: JSON.stringify({ from, count }) }))
})

/**
 * Adds those children of the call that don't exist yet. Returns the range of indexes of all its
 * children.
 */
const add = Effect.fnUntraced(function*(run: JobSteps, name: string, children: ReadonlyArray<ChildJob>) {
  const { input, job, journal, queue } = run
  const jobs = yield* Effect.catchTag(
    Children.check(queue, input, job, children),
    "Malformed",
    ({ message }) => Effect.fail(new Unrecoverable(`step ${JSON.stringify(name)}: ${message}`))
  )
  const range = yield* place(run, pathOf("children", name), jobs.length)
  if ((yield* journal.patiently(Children.progress(queue.store, refOf(run), range))) !== "missing") return range
  const changed = `step ${JSON.stringify(name)} had ${range.count} children in an earlier attempt, and now has`
  yield* refuseIf(jobs.length === range.count ? undefined : `${changed} ${jobs.length}`)
  return (yield* journal.patiently(Children.add(queue, job, jobs, range))) ? range : yield* journal.lost
})

/**
 * Returns the results of children that have ended. They are cached as JSON text, so each run gets
 * its own copy.
 */
const resultsOf = Effect.fnUntraced(function*(run: JobSteps, name: string, range: Range) {
  const { journal, queue } = run
  const ended = journal.children?.get(name)
  const cached = ended?.results
  // The cache wraps each result in an object, because the result of a removed child is `undefined`,
  // which a JSON array would turn into `null`.
  if (cached !== undefined) return (JSON.parse(cached) as Array<{ value?: unknown }>).map(({ value }) => value)
  const all = yield* journal.patiently(Children.read(queue.store, refOf(run), range))
  if (typeof all === "string") {
    // The results are gone, usually because the job was cancelled. `look` checks that this worker
    // still holds the job.
    yield* journal.look()
    const problem = `the results of the children of step ${JSON.stringify(name)} are gone; add the job again`
    return yield* Effect.fail(new Unrecoverable(problem))
  }
  journal.children?.set(name, { ...ended, results: JSON.stringify(all.map((value) => ({ value }))) })
  return all
})

/**
 * Waits for the children to end. A failed child fails only this step, and not the job, because the
 * step may have lost a race, and the handler then no longer needs it.
 */
const awaitEnd = Effect.fnUntraced(
  function*(run: JobSteps, { failures, sequencer }: CallScope, call: Call, range: Range) {
    const { clock, job, journal, queue } = run
    let failure: JobFailed | undefined
    const check = Effect.gen(function*() {
      const end = yield* journal.patiently(Children.lastEnd(queue.store, refOf(run), range))
      failure = end === undefined ? yield* journal.patiently(failureBelow(queue.store, refOf(run), range)) : undefined
      if (end !== undefined || (failure !== undefined && Children.failurePolicyOf(job) === "fail")) {
        const atMs = end?.atMs ?? failure?.errors?.at(-1)?.at.getTime() ?? (yield* clock.nowMs)
        wait.event = { atMs, revision: end?.revision }
      }
      wait.isForChildren = failure !== undefined
    })
    const wait: Wait = { dueMs: timeMax, isForChildren: false, check }
    yield* sequencer.wait(call, wait)
    if (failure !== undefined) return yield* failures.store(call, Cause.fail(new Unrecoverable(failure.message)))
  }
)

export const waitForChildren = (
  run: JobSteps,
  name: string,
  children: ReadonlyArray<ChildJob>
): Effect.Effect<ReadonlyArray<unknown>, StepError> => {
  const { journal, queue } = run
  const path = pathOf("children", name)
  const endedBefore = Effect.fnUntraced(function*({ revision }: Gate) {
    const known = journal.known(path)
    if (known === undefined || (known.revision ?? Infinity) >= revision) return false
    const cached = journal.children?.get(name)
    const end = cached?.revision !== undefined
      ? cached
      : (yield* journal.patiently(Children.lastEnd(queue.store, refOf(run), rangeOf(known))))
    if (end === undefined) return false
    journal.children?.set(name, { ...cached, revision: end.revision })
    return (end.revision ?? 0) < revision
  })
  return run.call(
    { kind: "children", name, endedBefore },
    Effect.fnUntraced(function*(scope, call, isReplayed) {
      const known = journal.known(path)
      if (isReplayed && known !== undefined) return yield* resultsOf(run, name, rangeOf(known))
      const range = yield* add(run, name, children)
      yield* awaitEnd(run, scope, call, range)
      const results = yield* resultsOf(run, name, range)
      const removal = results.includes(undefined)
        ? yield* journal.patiently(Children.removalIn(queue, run.job, range))
        : undefined
      if (removal !== undefined) return yield* scope.failures.store(call, Cause.fail(removal))
      yield* scope.commitEnd(call, path)
      return results
    })
  )
}
