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

/** The probability that such a field gets a string from the workload's setup, if that has any. */
const nameProbability = 0.8

/**
 * The probability that a field which is part of the idempotency key gets one of the three `keys`,
 * so that idempotency keys repeat. It is low because a handler runs only once per idempotency key,
 * and would hardly be tested if most commands were repetitions.
 */
const repetitionProbability = 0.3

const drawing = (
  schema: Schema.Codec<unknown, unknown>,
  name: string,
  names: ReadonlyArray<string>,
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
      const key = draws.pick(names.length > 0 && draws.happens(nameProbability) ? names : keys)
      const changed = { ...request, [field]: key }
      const isInKey = keyOf(changed) !== keyOf(request)
      if (isValid(changed) && (!isInKey || draws.happens(repetitionProbability))) request[field] = key
    }
    return request
  }
}

/** Returns the strings in the commands of a setup, such as the names of the accounts it opens. */
const namesIn = (setup: unknown): ReadonlyArray<string> =>
  (Array.isArray(setup) ? setup : [])
    .flatMap((command) => Object.entries(propertiesOf(command)))
    .flatMap(([field, value]) => field !== "_tag" && typeof value === "string" ? [value] : [])

interface Requests {
  readonly setup?: unknown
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
  const names = namesIn(given.setup)
  const {
    command = drawing(schemas.command, "command", names, schemas[KeyedCommands.rule]),
    query = drawing(schemas.query, "query", names)
  } = given
  return { ...given, command, query }
}
