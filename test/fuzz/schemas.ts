/** Compares the generated codec with Effect's, for random schemas, values and damaged bytes. */
import * as Arbitrary from "effect/Arbitrary"
import * as Effect from "effect/Effect"
import { compareSeed } from "../services/machine/encoding/plain/differences.ts"
import { boundary, type Tally } from "./Fuzz.ts"
import { whole } from "./Mutation.ts"

export const schemas = boundary({
  name: "schemas",
  claim: "the generated codec has Effect's bytes, values and order of keys, or leaves the input to Effect",
  casesInTest: 100,
  isLive: false,
  weight: 1,
  sees: ["encoded", "decoded", "damaged", "encoded: declined", "damaged: declined"],
  inputs: Arbitrary.schema(whole(1, 2 ** 32)),
  open: Effect.succeed((seed: number, tally: Tally) =>
    Effect.sync(() =>
      compareSeed(seed, (kind, isTaken) => isTaken ? tally.accept(kind) : tally.refuse(`${kind}: declined`))
    )
  )
})
