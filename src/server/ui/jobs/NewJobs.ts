/** The route that adds a job. */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Jobs from "../../../features/queue/client/QueueApi.ts"
import { BadRequest } from "../../api/Errors.ts"
import { answer, body } from "./JobAnswers.ts"

/**
 * The size limit of the request body. The store's own limit for a payload applies too, and is lower
 * by default.
 */
const bodyBytesMax = 16 << 20

const NewJob = Schema.Struct({
  queue: Schema.String,
  payload: Schema.String,
  options: Schema.optionalKey(Schema.Record(Schema.String, Schema.Unknown))
})

/** `POST /ui/queues/add`, with `NewJob` of `Messages.ts` in the body. */
export const add = Effect.gen(function*() {
  const { options: { groupLimit, ...options } = {}, payload, queue: name } = yield* body(NewJob, bodyBytesMax)
  if ("children" in options) {
    return yield* new BadRequest({ message: "this route adds no children; add flows in a program" })
  }
  yield* Effect.try({
    try: (): unknown => JSON.parse(payload),
    catch: (error) => new BadRequest({ message: `the payload must be JSON, with text in quotes: ${String(error)}` })
  })
  const queue = yield* Jobs.makeWith({ name, groupLimit: groupLimit as number | undefined }, Jobs.asText)
  return yield* queue.add(Jobs.inOneLine(payload.trim()), options)
}).pipe(answer)
