/**
 * Finds the commands that have an idempotency key in a machine's newest version, but that an older
 * client sends without one. The leader adds no key to such a command (`KeyMatching.ts`), so each
 * repetition runs again.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { rule, tagOf } from "../../services/machine/keys/KeyedCommands.ts"
import { type Contract, versionSchemasOf } from "../../services/machine/typed/Contract.ts"
import type { Chain } from "../../services/machine/typed/Definition.ts"
import { Draws } from "../Draws.ts"
import { attempted } from "../history/Replay.ts"

export type DrawCommand = (draws: Draws) => unknown

/** A conversion may refuse some values, or choose the procedure by them. So try several. */
const drawsPerGenerator = 30

/** Returns one generator for each procedure, so that none is missed among many. */
const generatorsOf = ({ schemas: { command: { ast } } }: Contract): ReadonlyArray<DrawCommand> =>
  (ast._tag === "Union" ? ast.types : [ast]).map((member) => (draws) => {
    const arbitrary = Arbitrary.schema(Schema.make<Schema.Codec<unknown, unknown>>(member))
    return Effect.runSync(Arbitrary.sampleEffect(arbitrary, { count: 1, seed: draws.below(2 ** 32), size: 5 }))[0]
  })

/**
 * Draws commands of `client`, and converts them as the servers of `chain` would. Returns the names
 * of the newest version's procedures that then lack their key. The test's own generators are
 * `given`, because random values may not pass a schema or a conversion.
 */
export const withoutKeys = (client: Contract, chain: Chain, given: ReadonlyArray<DrawCommand>): Array<string> => {
  const newest = Arr.lastNonEmpty(chain)
  const keyed = newest.schemas[rule]?.tags ?? new Set()
  if (keyed.size === 0) return []
  const { convert } = versionSchemasOf(chain)
  const draws = new Draws(1)
  const found = new Set<string>()
  for (const draw of [...given, ...generatorsOf(client)].flatMap((one) => Arr.replicate(one, drawsPerGenerator))) {
    // Skip a command that the client can't send, or that the servers refuse.
    attempted(() => {
      const command = draw(draws)
      if (client.schemas[rule]?.tags.has(tagOf(command)) === true) return
      const bytes = convert(client.codecs.command.encode(command), client.version, newest.version)
      const tag = tagOf(newest.codecs.command.decode(bytes))
      if (keyed.has(tag)) found.add(tag)
    })
  }
  return [...found].toSorted()
}
