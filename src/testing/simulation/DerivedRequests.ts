/** Draws the requests of a simulation from the schemas of a `Machine`. */
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import { codec, textProblem } from "../../services/machine/encoding/ValueCodec.ts"
import * as KeyedCommands from "../../services/machine/keys/KeyedCommands.ts"
import { definitionsOf } from "../../services/machine/typed/Definition.ts"
import { propertiesOf } from "../../support/Properties.ts"
import type { Draws } from "../Draws.ts"
import { attempted } from "../history/Replay.ts"

/** The values for most string fields. Random strings would hardly ever name the same key twice. */
const keys = ["a", "b", "c"]
const keyProbability = 0.9
const sizeMax = 10

/**
 * The probability that a field which is part of the idempotency key gets one of the three `keys`,
 * so that idempotency keys repeat. It is low because a handler runs only once per idempotency key,
 * and would hardly be tested if most commands were repetitions.
 */
const repetitionProbability = 0.3

const drawing = (
  schema: Schema.Codec<unknown, unknown>,
  name: string,
  rule?: KeyedCommands.KeyRule
): (draws: Draws) => unknown => {
  const { encode } = codec(schema)
  // Leave out values with text that is not valid Unicode, because clients refuse to send them.
  const arbitrary = Arbitrary.filter(Arbitrary.schema(schema), (value) => !textProblem(value, encode(value)))
  const isValid: (value: unknown) => boolean = Schema.is(schema)
  const unfit = (): SettingsError =>
    new SettingsError({ message: `no random ${name} passes its schema; give the workload the function ${name}` })
  const keyOf = (request: object): string | undefined => attempted(() => rule?.keyOf?.(request as never))
  return (draws) => {
    const options = { count: 1, seed: draws.below(2 ** 32), size: draws.between(1, sizeMax) }
    const [sample] = Effect.runSync(Effect.mapError(Arbitrary.sampleEffect(arbitrary, options), unfit))
    const request: Record<string, unknown> = { ...Object(sample) }
    for (const [field, value] of Object.entries(request)) {
      if (typeof value !== "string" || !draws.happens(keyProbability)) continue
      const key = draws.pick(keys)
      const changed = { ...request, [field]: key }
      const isInKey = keyOf(changed) !== keyOf(request)
      if (isValid(changed) && (!isInKey || draws.happens(repetitionProbability))) request[field] = key
    }
    return request
  }
}

interface Requests {
  readonly command?: unknown
  readonly query?: unknown
}

/**
 * Completes `given` with generators of commands and queries that are derived from the machine's
 * schemas. For a machine without schemas, `given` must already have them.
 */
export const complete = (machine: unknown, given: Requests): Requests => {
  const schemas = "definition" in propertiesOf(machine) ? definitionsOf(machine)?.at(-1)?.schemas : undefined
  if (schemas === undefined) return given
  const {
    command = drawing(schemas.command, "command", schemas[KeyedCommands.rule]),
    query = drawing(schemas.query, "query")
  } = given
  return { ...given, command, query }
}
