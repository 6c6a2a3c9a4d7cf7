/**
 * Helpers for the promise APIs that wrap a service of Effect: caches, circuit breakers and rate
 * limits.
 */
import * as Effect from "effect/Effect"
import * as Scope from "effect/Scope"
import { nameProblem } from "../features/coordination/LockOptions.ts"
import { KeyValueClient, type Service } from "../layers/kv/KeyValueClient.ts"
import { SettingsError } from "../services/errors/RaftErrors.ts"
import { forCaller } from "./Errors.ts"

/**
 * Throws a `SettingsError` if `name` is invalid, or if the caller has found a `problem` with the
 * options.
 */
export const check = (name: unknown, problem: string | undefined): void => {
  const message = nameProblem(name) ?? problem
  if (message !== undefined) throw forCaller(new SettingsError({ message }))
}

export const keyProblem = (key: unknown): string | undefined =>
  typeof key === "string" ? undefined : "key must be text, such as the id of a user"

/** Returns a function that makes a service when it is first called, and then keeps it. */
export const keep = <A>(make: Effect.Effect<A, never, KeyValueClient | Scope.Scope>) => {
  let made: A | undefined
  // This scope is never closed. The services need no cleanup, because the keys that they write
  // expire.
  const scope = Scope.makeUnsafe()
  return (store: Service): Effect.Effect<A> =>
    Effect.suspend(() =>
      made === undefined
        ? make.pipe(
          Effect.provideService(KeyValueClient, store),
          Effect.provideService(Scope.Scope, scope),
          Effect.tap((service) => Effect.sync(() => made = service))
        )
        : Effect.succeed(made)
    )
}

/** Returns the store's own error, such as `NoLeader`, if a service has wrapped it. */
export const storeError = (error: { readonly cause?: unknown }): unknown => error.cause ?? error
