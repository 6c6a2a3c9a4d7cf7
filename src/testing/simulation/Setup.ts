/** Sends the commands with which a workload prepares its machine's state, before the faults. */
import * as Effect from "effect/Effect"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { Outcome } from "../history/Outcome.ts"
import { Violation } from "../rules/Violation.ts"
import { lineOf } from "../Values.ts"
import type { Client } from "./Clients.ts"
import { isDeclaredError } from "./CommandCounts.ts"
import { isOfMachine } from "./LivenessCheck.ts"
import type { Step } from "./Workload.ts"

export const succeeds = "every command of setup succeeds"

/** Returns a step for each command, which fails if the machine refuses that command. */
export const stepsOf = <C>(
  commands: ReadonlyArray<C> = [],
  send: (client: Client, command: C) => Effect.Effect<Outcome<unknown>>
): ReadonlyArray<Step> => {
  if (!Array.isArray(commands)) throw new SettingsError({ message: "setup must be an array of commands" })
  return commands.map((command: C) =>
    Effect.fnUntraced(function*(client: Client) {
      let problem: string | undefined
      const note = (error: { readonly message: string; readonly reason?: unknown }) =>
        Effect.sync(() => {
          if (isOfMachine(error) || error.reason === "Unencodable") problem = error.message
        })
      const ask: Client["ask"] = (request) => client.ask((asked) => Effect.tapError(request(asked), note))
      const outcome = yield* send({ ...client, ask }, command)
      if (outcome._tag === "Done" && isDeclaredError(command, outcome.value)) problem = lineOf(outcome.value)
      if (problem === undefined) return outcome
      return yield* Effect.fail(new Violation(succeeds, `${lineOf(command)} has failed: ${problem}`))
    })
  )
}
