/** Draws commands of every procedure, for the checks that need no simulated cluster. */
import * as Arbitrary from "effect/Arbitrary"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type { Contract } from "../../services/machine/typed/Contract.ts"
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
 * Calls `inspect` with random commands of `contract`, and with those of the test's own generators,
 * `given`. The latter matter because random values may not pass a schema or a conversion. If
 * `inspect` throws, the command is skipped, as one that a client or a server would refuse.
 */
export const forSamples = (
  contract: Contract,
  given: ReadonlyArray<DrawCommand>,
  inspect: (command: unknown) => void
): void => {
  const draws = new Draws(1)
  for (const draw of [...given, ...generatorsOf(contract)].flatMap((one) => Arr.replicate(one, drawsPerGenerator))) {
    attempted(() => inspect(draw(draws)))
  }
}
