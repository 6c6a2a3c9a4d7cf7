/**
 * Helpers for the CLI commands that read from the key-value store, at the current or an earlier
 * revision.
 */
import * as Flag from "effect/cli/Flag"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { type KeyValueClient, make, type Reading } from "../../layers/kv/KeyValueClient.ts"
import { range } from "../../layers/kv/model/OperationOptions.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import * as Client from "../Client.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as WholeNumber from "../text/WholeNumber.ts"

type Store = KeyValueClient["Service"]

/**
 * Runs a read or a watch. Its error messages lack the prefix "not applied", which makes sense only
 * for a write.
 */
export const read = <A, E extends Client.Refusal, R = never>(
  given: Client.Flags,
  ask: (store: Store) => Effect.Effect<A, E, R>
): Effect.Effect<A, CommandFailed, Exclude<R, RaftClient>> =>
  Client.withClient(
    given,
    Effect.flatMap(RaftClient, (client) => Effect.mapError(ask(make(client)), Client.toReadFailure)),
    given.timeoutMs
  )

export const revision = WholeNumber.flag(range.revision.parameter).pipe(
  Flag.optional,
  Flag.withDescription(range.revision.text)
)

/** Returns the options for a read from the flags for its consistency and revision. */
export const parseReading = Effect.fnUntraced(function*(
  given: Client.Reading & { readonly revision?: Option.Option<number> }
): Effect.fn.Return<Reading & { readonly revision?: number }, CommandFailed> {
  const at = Option.getOrUndefined(given.revision ?? Option.none())
  if (at !== undefined && at < 1) return yield* usageError(`--revision ${at}: expected a whole number from 1`)
  return {
    consistency: given.consistency,
    ...yield* Client.parseMinIndex(given),
    ...(at === undefined ? {} : { revision: at })
  }
})

/**
 * Refuses a prefix that was not valid UTF-8 on the command line, because Node has replaced the
 * invalid bytes, so the prefix differs from what was typed.
 */
export const validPrefix = (prefix: string): Effect.Effect<string, CommandFailed> => {
  const problem = Client.argumentProblem(prefix)
  return problem === undefined ? Effect.succeed(prefix) : Effect.fail(usageError(`the prefix ${problem}`))
}

export const noKey = (prefix: string): CommandFailed =>
  Client.toFailed({ _tag: "KeyNotFound", message: `no key starts with ${JSON.stringify(prefix)}` })

/**
 * Returns a stream of the keys that start with `prefix`. Every page is read at the same revision,
 * so writes during a long read don't show up in it.
 */
export const snapshot = Effect.fnUntraced(function*(
  store: Store,
  prefix: string,
  reading: Reading & { readonly revision?: number }
) {
  const { count, revision: last } = yield* store.range({ prefix }, { ...reading, countOnly: true })
  const revision = reading.revision ?? last
  // A stale read may go to another server for each page, and that server may lag behind. So require
  // every server to have applied `revision`.
  const reached = reading.consistency === "stale" ? { minIndex: Math.max(revision, reading.minIndex ?? 0) } : {}
  return { count, revision, entries: store.scan({ prefix }, { ...reading, ...reached, revision }) }
})
