/** Flags for whole numbers that can only be given on the command line. */
import * as CliError from "effect/cli/CliError"
import * as Flag from "effect/cli/Flag"
import * as Primitive from "effect/cli/Primitive"
import * as Effect from "effect/Effect"
import * as Setting from "../settings/Setting.ts"

/**
 * Parses like `Flag.Int`, but reports an invalid number in the same words as Titan's other numeric
 * flags (`settings/Sources.ts`).
 */
export const flag = (name: string): Flag.Flag<number> =>
  Flag.String(name).pipe(
    Flag.mapEffect((value) =>
      Effect.mapError(
        Primitive.Int.parse(value),
        () => new CliError.InvalidValue({ option: name, value, expected: Setting.number.words, kind: "flag" })
      )
    ),
    Flag.withMetavar("integer")
  )
