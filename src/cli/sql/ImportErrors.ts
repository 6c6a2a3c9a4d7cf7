/** The errors of imports. */
import * as Effect from "effect/Effect"
import { messageOf } from "../../support/Properties.ts"
import { CommandFailed, notMet, usageError } from "../ExitCodes.ts"
import * as ResultFormats from "./ResultFormats.ts"

export const cannotRead = (file: string, error: unknown): CommandFailed =>
  usageError(ResultFormats.visible(`cannot read ${file}: ${messageOf(error)}`))

export const reading = <A>(file: string, read: () => A): Effect.Effect<A, CommandFailed> =>
  Effect.try({ try: read, catch: (error) => cannotRead(file, error) })

export const refusal = (file: string, problem: string): CommandFailed =>
  new CommandFailed({
    exitCode: notMet,
    tag: "ImportRefused",
    outcome: "not-applied",
    message: ResultFormats.visible(`cannot import ${file}, and nothing was changed: ${problem}`)
  })
