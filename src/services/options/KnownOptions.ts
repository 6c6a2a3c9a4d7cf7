/**
 * Refuses unknown options with a defect or an exception, for functions whose error type has no case
 * for a wrong option.
 */
import * as Effect from "effect/Effect"
import { type Names, problem } from "../../support/KnownOptions.ts"
import { SettingsError } from "../errors/RaftErrors.ts"

export { type Names, problem } from "../../support/KnownOptions.ts"

/**
 * Returns a defect with a `SettingsError` if `given` has an option that is not in `names`, and
 * otherwise `undefined`. `what` is the subject of the message, such as "a cache".
 */
export const refused = <O extends object>(
  given: O,
  names: Names<NoInfer<O>>,
  what: string
): Effect.Effect<never> | undefined => {
  const message = problem(given, names, what)
  return message === undefined ? undefined : Effect.die(new SettingsError({ message }))
}

/** Like `refused`, but throws the `SettingsError`. It is for functions that return no effect. */
export const check = <O extends object>(given: O, names: Names<NoInfer<O>>, what: string): void => {
  const message = problem(given, names, what)
  if (message !== undefined) throw new SettingsError({ message })
}
