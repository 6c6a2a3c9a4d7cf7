/**
 * Reloads files while a server runs. It checks them for changes every few seconds, because not
 * every file system reports changes, and reloads them at once on SIGHUP. If the new files are
 * invalid, it logs an error and tries again at each check.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import type * as Scope from "effect/Scope"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { makeLogGate } from "../../services/observation/LogGate.ts"
import * as SecretFile from "./SecretFile.ts"

export interface Renewable<A> {
  /** Name for the log, such as `certificates`. */
  readonly what: string
  readonly paths: ReadonlyArray<string>
  readonly load: Effect.Effect<A, SettingsError>
  /** Tells the log what follows from a failed `load`, such as `the old ones stay in force`. */
  readonly afterFailure: string
  /** Puts the loaded content in force. */
  readonly apply: (loaded: A) => Effect.Effect<void>
  /** Runs after each check, whether the files have changed or not. */
  readonly always?: Effect.Effect<void>
}

const lookEveryMs = 5000

/** A latch that SIGHUP opens. */
const hangUps: Effect.Effect<Latch.Latch, never, Scope.Scope> = Effect.gen(function*() {
  const latch = Latch.makeUnsafe()
  const hungUp = () => void latch.openUnsafe()
  yield* Effect.acquireRelease(
    Effect.sync(() => process.on("SIGHUP", hungUp)),
    () => Effect.sync(() => process.off("SIGHUP", hungUp))
  )
  return latch
})

/**
 * Reloads the files whenever they change. `seen` is the result of `SecretFile.fingerprint` for the
 * files, taken before the caller first loaded them.
 */
export const follow = <A>(
  { afterFailure, always = Effect.void, apply, load, paths, what }: Renewable<A>,
  seen: string
): Effect.Effect<never> =>
  Effect.gen(function*() {
    const hangUp = yield* hangUps
    const isNews = makeLogGate()
    let known: string | undefined = seen
    for (;;) {
      const isAsked = Option.isSome(yield* Effect.timeoutOption(hangUp.await, lookEveryMs))
      hangUp.closeUnsafe()
      // Take the fingerprint before the load, so that the next check notices a change during the
      // load.
      const found = yield* SecretFile.fingerprint(paths)
      if (isAsked || found !== known) {
        const loaded = yield* Effect.result(load)
        if (Result.isSuccess(loaded)) {
          // A load that has waited for a missing file must not make its absence look unchanged.
          known = found === (yield* SecretFile.fingerprint(paths)) ? found : undefined
          yield* apply(loaded.success)
          yield* Effect.logInfo(`the ${what} were read again`)
        } else {
          // Retries even if the files don't change, because their disk may have been unavailable.
          known = undefined
          const problem = loaded.failure.message
          if (isAsked || isNews(what, problem, yield* Clock.currentTimeMillis)) {
            const text = `cannot reload the ${what}, so ${afterFailure}: correct the files`
            yield* Effect.annotateLogs(Effect.logError(text), { problem })
          }
        }
      }
      yield* always
    }
  }).pipe(Effect.scoped)
