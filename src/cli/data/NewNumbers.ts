/** A flag and a text about new numbers, for both `titan snapshot restore` and `titan recover`. */
import * as Flag from "effect/cli/Flag"
import type * as Option from "effect/Option"
import * as WholeNumber from "../text/WholeNumber.ts"

export const aboveRevision: Flag.Flag<Option.Option<number>> = WholeNumber.flag("above-revision").pipe(
  Flag.optional,
  Flag.withDescription(
    "The latest revision or fencing token of the cluster that you replace. The new cluster begins above it, even if the clock would give a lower one"
  )
)

export const ofCounters =
  "Counters such as nextId go on with numbers of 15 or 16 digits, so that none repeats. Store them in 64 bits."
