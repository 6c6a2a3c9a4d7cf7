/**
 * Flags that can only be given on the command line. Flags that can also come from the environment
 * or a file are in `settings/Sources.ts`.
 */
import * as Flag from "effect/cli/Flag"
import type * as Option from "effect/Option"

/** A flag without a value, which is off unless it is given. */
export const boolean = (name: string, description: string): Flag.Flag<boolean> =>
  Flag.Boolean(name).pipe(Flag.withDefault(false), Flag.withDescription(description))

export const optionalText = (name: string, description: string): Flag.Flag<Option.Option<string>> =>
  Flag.String(name).pipe(Flag.optional, Flag.withDescription(description))

export const json: Flag.Flag<boolean> = boolean("json", "Print JSON; errors too, on stderr")
