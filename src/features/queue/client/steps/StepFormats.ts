/** Encodes the results of steps, and decodes results and messages. */
import * as Effect from "effect/Effect"
import * as Json from "../../../../layers/kv/client/Json.ts"
import type { Format } from "../../../../layers/kv/client/TypedValues.ts"
import { parsePayload } from "../adding/AddJob.ts"
import { Declined, type Unrecoverable } from "../JobErrors.ts"
import { unstorable } from "./records/StepJournal.ts"

/**
 * The format of results without a schema. It refuses values that JSON can't hold, because later
 * attempts must get the same value as the first.
 */
export const plainJson: Format<unknown, never> = {
  encode: (value) =>
    value === undefined
      ? Effect.succeed("")
      : Effect.mapError(Effect.fromResult(Json.toText(value)), (message) => ({ message })),
  decode: (text) => Effect.sync(() => parsePayload(text) as never)
}

export const encode = <A>(name: string, format: Format<A, A>, result: A): Effect.Effect<string, Unrecoverable> =>
  Effect.suspend(() => format.encode(result)).pipe(
    Effect.mapError(({ message }) => unstorable(name, message)),
    Effect.catchDefect((defect) => Effect.fail(unstorable(name, String(defect))))
  )

/**
 * Decodes a stored value. If the schema refuses it, the job is left to other workers, because one
 * with another version of the schema may accept it.
 */
export const decode = <A>(name: string, format: Format<A, A>, text: string): Effect.Effect<A, Unrecoverable> =>
  Effect.mapError(
    format.decode(text),
    ({ message }) =>
      new Declined(`step ${JSON.stringify(name)} needs a schema that accepts its stored value: ${message}`)
  )
