/** Adds a list of jobs, with one command after the other, so that they keep their order. */
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import { malformed } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import { withoutOutcome } from "../../../../services/errors/OutcomePrefix.ts"
import { Malformed } from "../../../../services/machine/encoding/Reply.ts"
import { type NewJob, toCommands, weightOf } from "../../model/JobCommands.ts"
import type { AddOptions } from "../../model/JobOptions.ts"
import { commandBytes } from "../../model/Limits.ts"
import { PartlyAdded } from "../JobErrors.ts"
import type { QueueClient, RequestError } from "../QueueClient.ts"
import { bytesOf, type Input, toSingleJob } from "./AddJob.ts"

/**
 * A job in a list of new ones.
 *
 * @category options
 * @since 0.2.0
 */
export interface JobToAdd<A> extends AddOptions {
  readonly payload: A
}

const shape = "such as [{ payload: { to: \"ada@example.org\" }, delay: 5000 }]"

export const jobAt = (index: number): string => `job at index ${index}`

/** Adds the position of a job in the list to a `Malformed` error about that job. */
const at = (index: number) => (error: RequestError): RequestError =>
  error._tag === "Malformed"
    ? new Malformed({
      reason: "Unencodable",
      message: `not applied: ${jobAt(index)}: ${withoutOutcome(error.message).trimEnd()}`,
      position: index
    })
    : error

/**
 * Fails if the largest job is too large, before any job is added. Only the servers know the size
 * limit, so this sends the payload in a transaction whose condition is never true.
 */
const checkSize = ({ keys, store }: QueueClient, jobs: ReadonlyArray<NewJob>): Effect.Effect<unknown, RequestError> => {
  const [first] = jobs
  if (first === undefined || jobs.length === 1) return Effect.void
  const { element, id } = jobs.reduce((a, b) => bytesOf(b) > bytesOf(a) ? b : a, first)
  const never = Txn.if(Txn.exists(keys.paused), Txn.isMissing(keys.paused))
  return element.length > commandBytes ? store.txn(never.then(Txn.put(keys.job(id), element))) : Effect.void
}

export const addMany = Effect.fnUntraced(function*<A>(
  queue: QueueClient,
  input: Input,
  list: ReadonlyArray<JobToAdd<A>>
) {
  if (!Array.isArray(list)) {
    return yield* malformed(`addMany takes an array, ${shape}, but got ${Arguments.shown(list)}`)
  }
  const jobs = yield* Effect.forEach(Array.from<JobToAdd<A>>(list), (item, index) => {
    if (typeof item !== "object" || item === null || !("payload" in item)) {
      return Effect.fail(at(index)(malformed(`it has no field payload; addMany takes an array ${shape}`)))
    }
    const { payload, ...options } = item
    return Effect.mapError(toSingleJob(queue, input, payload, options), at(index))
  })
  yield* checkSize(queue, jobs)
  const added: Array<{ readonly id: string; readonly isNew: boolean }> = []
  const parts = toCommands(jobs, bytesOf, ({ id }) => weightOf(queue.keys.root + id)).toReversed()
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    const sent = yield* Effect.result(queue.add(part))
    if (Result.isSuccess(sent)) {
      added.push(...part.map(({ id }, i) => ({ id, isNew: sent.success[i] === true })))
      continue
    }
    const error = sent.failure
    const isUnknown = !("outcome" in error) || error.outcome !== "not-applied"
    if (!isUnknown && error._tag === "TooLarge" && part.length > 1) {
      parts.push(part.slice(part.length >> 1), part.slice(0, part.length >> 1))
    } else if (added.length === 0 && !isUnknown) return yield* error
    else {
      const uncertain = isUnknown ? part.map(({ id }) => id) : []
      return yield* new PartlyAdded({ queue: queue.keys.name, added, uncertain, cause: error })
    }
  }
  return added
})
