/** The flags `--at` and `--at-revision`, which choose a moment of an archive. */
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Moment } from "../../features/archive/reading/RestorePlan.ts"
import * as TimeText from "../../features/archive/reading/TimeText.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as WholeNumber from "../text/WholeNumber.ts"

export const flags = {
  at: Flag.String("at").pipe(
    Flag.withMetavar("time"),
    Flag.optional,
    Flag.withDescription(
      "The moment of the archive: a time with a zone, such as 2026-12-29T14:03:07Z, or \"10 minutes ago\"; default: the end of the archive"
    )
  ),
  atRevision: WholeNumber.flag("at-revision").pipe(
    Flag.optional,
    Flag.withDescription("The last revision to take from the archive, instead of --at")
  )
}

export interface Flags {
  readonly at: Option.Option<string>
  readonly atRevision: Option.Option<number>
}

/** Returns the name of the flag that was given, if any. */
export const givenFlag = ({ at, atRevision }: Flags): string | undefined =>
  Option.isSome(at) ? "--at" : Option.isSome(atRevision) ? "--at-revision" : undefined

/** Returns true if `--at` is relative to the present time, such as "10 minutes ago". */
export const isRelative = ({ at }: Flags): boolean => Option.exists(at, TimeText.isRelative)

/** Returns the moment that the flags choose, which is the end of the archive without them. */
export const parse = Effect.fnUntraced(function*({ at, atRevision }: Flags): Effect.fn.Return<Moment, CommandFailed> {
  if (Option.isSome(atRevision)) {
    const index = atRevision.value
    if (Option.isSome(at)) {
      return yield* usageError(
        "--at and --at-revision exclude each other. Use --at for a time, --at-revision for an exact revision, or " +
          "neither for the end of the archive"
      )
    }
    return index >= 0 ? { index } : yield* usageError(`--at-revision ${index}: expected a whole number from 0`)
  }
  if (Option.isNone(at)) return {}
  const timeMs = TimeText.parse(at.value, yield* Clock.currentTimeMillis)
  if (typeof timeMs === "number") return { timeMs }
  const hint = /^\s*\d+\s*$/.test(at.value) ? ". For a revision, use --at-revision" : ""
  return yield* usageError(`--at ${shellWord(at.value)}: ${timeMs}${hint}`)
})
