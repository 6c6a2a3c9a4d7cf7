/** Checks and adds single jobs. Jobs that are added in the same tick share a command. */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import type * as Json from "../../../../layers/kv/client/Json.ts"
import { malformed, refuseIf } from "../../../../layers/kv/client/StoreAccess.ts"
import { byteKey } from "../../../../layers/kv/client/StoreArguments.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type { Format } from "../../../../layers/kv/client/TypedValues.ts"
import type { Malformed } from "../../../../services/StateMachine.ts"
import type { StoredOptions } from "../../model/Job.ts"
import { type NewJob, weightOf } from "../../model/JobCommands.ts"
import type { AddOptions, JobOptions } from "../../model/JobOptions.ts"
import { timeMax } from "../../model/Limits.ts"
import { debouncedId, longestKey } from "../../model/QueueKeys.ts"
import { decodeHeader, encodeHeader } from "../../model/QueueRecords.ts"
import { traceOf } from "../JobSpans.ts"
import { addProblem, overriding, toMs, toStoredOptions } from "../OptionChecks.ts"
import { operationsOf, type QueueClient, type RequestError, revisionNow } from "../QueueClient.ts"
import { shared } from "../SharedCommands.ts"

interface CheckedJob {
  readonly id: string
  /** The payload as JSON. */
  readonly payload: string
  readonly isCustomId: boolean
  readonly delayMs: number | undefined
  readonly options?: StoredOptions | undefined
  readonly replaces?: boolean
}

/** Parses a stored payload. Empty text stands for `undefined`. Throws if the text is not JSON. */
export const parsePayload = (text: string): unknown => text === "" ? undefined : JSON.parse(text)

/**
 * The format for any JSON value. It stores `undefined` as `null`, because a handler without a
 * result returns `undefined`.
 */
export const anyJson = (toText: typeof Json.toText): Format<unknown, never> => ({
  encode: (value) => {
    const text = toText(value === undefined ? null : value)
    return text._tag === "Success" ? Effect.succeed(text.success) : Effect.fail({ message: text.failure })
  },
  decode: (text) => Effect.sync(() => parsePayload(text) as never)
})

/** The schema and the defaults of a queue. */
export interface Input {
  readonly encode: (payload: unknown) => Effect.Effect<string, { readonly message: string }>
  readonly defaults: JobOptions & { readonly groupLimit?: number | undefined }
  /** The stored form of `defaults`, for jobs that are added without options. */
  readonly storedDefaults: StoredOptions | undefined
  readonly newId: () => string
}

const optionsProblem = (options: AddOptions): string | undefined =>
  addProblem(options) ?? (options.debounce && "only add and run take debounce, for a job without children")

const invalidPayload = ({ message }: { readonly message: string }): Malformed =>
  malformed(`the payload is not valid: ${message}`)

export const toCheckedJob = (
  { defaults, encode, newId, storedDefaults }: Input,
  payload: unknown,
  options: AddOptions | undefined
): Effect.Effect<CheckedJob, Malformed> =>
  Effect.suspend(() => {
    const problem = options === undefined ? undefined : optionsProblem(options)
    if (problem !== undefined) return Effect.fail(malformed(problem))
    return Effect.mapEager(Effect.mapErrorEager(encode(payload), invalidPayload), (json) => ({
      id: options?.id ?? newId(),
      payload: json,
      isCustomId: options?.id !== undefined,
      delayMs: options?.delay === undefined ? undefined : toMs(options.delay) || undefined,
      options: options === undefined
        ? storedDefaults
        : toStoredOptions(overriding<AddOptions>(defaults, options), defaults.groupLimit)
    }))
  })

/** Converts a checked job to the form that commands carry, with the present span's trace. */
export const toNewJob = (queue: QueueClient, checked: CheckedJob): Effect.Effect<NewJob, RequestError> =>
  Effect.withFiber((fiber) => {
    const trace = traceOf(fiber)
    return encodeJob(queue, trace === undefined ? checked : { ...checked, options: { ...checked.options, trace } })
  })

const encodeJob = (queue: QueueClient, checked: CheckedJob): Effect.Effect<NewJob, RequestError> => {
  const { clock, keys } = queue
  const { delayMs, id, isCustomId, payload, replaces, options } = checked
  const header = { attempts: 0, payloadBytes: payload.length, isCustomId, maxAttempts: 0, options }
  const ticket = Buffer.from(encodeHeader(header, delayMs))
  const job = { id, element: Buffer.from(payload), ticket, ...(replaces === true && { replaces }) }
  // A job's key changes with its state, so check the longest one that it can ever get. Do so now,
  // because the job may get that key much later, when there is no caller to receive an error.
  const problem = byteKey(longestKey(keys, id, options?.group?.name))
  if (problem !== undefined) {
    return Effect.fail(malformed(`the id and the group of the job must fit into a key: ${problem}`))
  }
  return delayMs === undefined
    ? Effect.succeed(job)
    : Effect.map(clock.after(delayMs), (dueMs) => ({ ...job, dueMs: Math.min(Math.ceil(dueMs), timeMax) }))
}

/** Checks a job without children, and converts it to the form that commands carry. */
export const toSingleJob = (queue: QueueClient, input: Input, payload: unknown, options?: AddOptions) =>
  options?.children === undefined
    ? Effect.flatMap(toCheckedJob(input, payload, options), (checked) => toNewJob(queue, checked))
    : Effect.fail(malformed("a job with children needs a request of its own; use add or run"))

/**
 * Adds a debounced job. If a job with the same `debounce` key has not begun yet, the new one
 * replaces it.
 */
export const debounce = Effect.fnUntraced(
  function*(queue: QueueClient, input: Input, payload: unknown, options: AddOptions) {
    const { debounce: key = "", maxDelay, ...others } = options
    yield* refuseIf(addProblem(options))
    const checked = yield* toCheckedJob(input, payload, others)
    const stored = maxDelay === undefined ? checked.options : { ...checked.options, maxDelayMs: toMs(maxDelay) }
    const job = yield* toNewJob(queue, { ...checked, options: stored, id: debouncedId(key, 0) })
    const { id = job.id, isNew } = yield* queue.sendAbout({ _tag: "Debounce", job: { ...job, id: key } })
    return { id, isNew }
  }
)

export const bytesOf = ({ element, id, ticket }: NewJob): number => element.length + id.length + ticket.length

/** Returns an operation that adds a job in any transaction. Its result is true if the id is new. */
export const adding = Effect.fnUntraced(
  function*({ keys, store }: QueueClient, { dueMs, element: payload, id, ticket: header }: NewJob) {
    const revision = yield* revisionNow(store, keys)
    const placed = dueMs === undefined
      ? operationsOf({ keys, store }, revision, (moves) => moves.wait(id, decodeHeader(header)))
      : [Txn.put(keys.delayedUntil(dueMs, id), header)]
    const { operation, resultOf } = Txn.if(Txn.isMissing(keys.job(id)), Txn.isMissing(keys.endOf(id)))
      .then(Txn.put(keys.job(id), payload), ...placed)
    const added: Txn.Operation<boolean> = { operation, resultOf: (result) => resultOf(result).succeeded }
    return { id, ...added }
  }
)

type Add = (job: NewJob) => Effect.Effect<{ readonly id: string; readonly isNew: boolean }, RequestError>

/** Returns a function that adds a job. */
export const make = (queue: QueueClient): Add => {
  const send = shared((jobs) => queue.add(jobs), bytesOf, ({ id }) => weightOf(queue.keys.root + id))
  return (job) => Effect.map(send(job), (isNew) => ({ id: job.id, isNew }))
}
