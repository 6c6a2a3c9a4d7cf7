/**
 * Checks the payloads and options that callers give, and converts them into new jobs.
 */
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import type { Malformed } from "../../../services/StateMachine.ts"
import type * as Json from "../../kv/client/Json.ts"
import { malformed, refuseIf } from "../../kv/client/StoreAccess.ts"
import type { Format } from "../../kv/client/Typed.ts"
import { type AddOptions, addProblem, type JobOptions, overriding, toMs, toTerms } from "./JobOptions.ts"
import type { QueueAccess } from "./QueueAccess.ts"
import { type Offer, toNewJob } from "./QueueAdder.ts"

/** JSON has no `undefined`, which work without a result returns. */
export const anyJson = (toText: typeof Json.toText): Format<unknown, never> => ({
  encode: (value) =>
    Effect.mapError(Effect.fromResult(toText(value === undefined ? null : value)), (message) => ({ message })),
  decode: (text) => Effect.sync(() => (text === "" ? undefined : JSON.parse(text)) as never)
})

/** The schema and the defaults of a queue. */
export interface Input {
  readonly encode: (payload: unknown) => Effect.Effect<string, { readonly message: string }>
  readonly defaults: JobOptions & { readonly groupLimit?: number | undefined }
}

export const toOffer = Effect.fnUntraced(function*(
  { defaults, encode }: Input,
  payload: unknown,
  options: AddOptions
): Effect.fn.Return<Offer, Malformed> {
  yield* refuseIf(addProblem(options))
  const value = yield* Effect.mapError(
    encode(payload),
    ({ message }) => malformed(`the payload is not valid: ${message}`)
  )
  return {
    id: options.id ?? randomUUID(),
    value,
    isCustomId: options.id !== undefined,
    delayMs: toMs(options.delay ?? 0) || undefined,
    terms: toTerms(overriding<AddOptions>(defaults, options), defaults.groupLimit)
  }
})

/** Returns a job without children as a command has it. */
export const toSingleJob = (queue: QueueAccess, input: Input, payload: unknown, options: AddOptions) =>
  options?.children === undefined
    ? Effect.flatMap(toOffer(input, payload, options), (offer) => toNewJob(queue, offer))
    : Effect.fail(malformed("a job with children needs a request of its own; use add or run"))
