/** The ids of leases on the command line. */
import * as Effect from "effect/Effect"
import { type CommandFailed, usageError } from "../ExitCodes.ts"

/** Parses a lease id. Error messages call the argument or flag `name`. */
export const parse = (name: string, text: string): Effect.Effect<number, CommandFailed> =>
  /^[1-9]\d{0,15}$/.test(text) && Number.isSafeInteger(Number(text))
    ? Effect.succeed(Number(text))
    : Effect.fail(usageError(`${name} ${text}: expected the id of a lease, as titan lease grant prints it`))
