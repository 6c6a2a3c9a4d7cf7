/**
 * Elects one of several programs to do a piece of work.
 *
 * Every program that takes part calls the same function. One of them leads, and another one takes
 * over when it ends or dies.
 *
 * @since 0.2.0
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import { refuseIf } from "../../layers/kv/client/StoreAccess.ts"
import { KeyValueClient, LockLost, type RangeError } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"
import { acquire } from "./Acquisition.ts"
import { type Contender, toContender } from "./Contender.ts"
import { type Held, whileHolding } from "./HeldLock.ts"
import type { LockError } from "./Lock.ts"
import * as Request from "./LockOptions.ts"
import { piped } from "./Piped.ts"
import { Patience } from "./WaitLimit.ts"
import { awaitDeletion, nextChange } from "./WaitQueue.ts"

export { LockLost } from "../../layers/kv/KeyValueClient.ts"
export { LockTimeout } from "./Acquisition.ts"
export type { Contender } from "./Contender.ts"
export type { Held } from "./HeldLock.ts"
export type { LockError } from "./Lock.ts"
export type { Options, WorkOptions } from "./LockOptions.ts"

/**
 * Runs work on one of the programs that call this with the same name.
 *
 * **Details**
 *
 * The other programs wait. When the leader's work ends or fails, its call ends too, and the next
 * program begins the work. A program that loses its leadership interrupts its work, logs the
 * reason, and takes part again. The argument `term` has the same fields as a held lock. To keep out
 * the writes of a former leader, pass `term.token` to other systems, or write with `term.store`.
 *
 * **Example** (A scheduler that runs on one machine)
 *
 * ```ts
 * import { Console, Effect, Schedule } from "effect"
 * import { Election } from "titan-raft"
 *
 * const scheduler = Election.whileElected("scheduler", (term) =>
 *   Effect.repeat(Console.log(`leads with token ${term.token}`), Schedule.spaced("1 minute")))
 * ```
 *
 * @category elections
 * @since 0.2.0
 */
export const whileElected: {
  <A, E, R>(
    name: string,
    work: (term: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError, R | KeyValueClient>
  (
    name: string,
    options?: Request.WorkOptions
  ): <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.Effect<A, E | LockError, R | KeyValueClient>
  // The first overload is repeated, because `Parameters` and `ReturnType` see only the last one.
  <A, E, R>(
    name: string,
    work: (term: Held) => Effect.Effect<A, E, R>,
    options?: Request.WorkOptions
  ): Effect.Effect<A, E | LockError, R | KeyValueClient>
} = piped(1, <A, E, R>(
  name: string,
  work: (term: Held) => Effect.Effect<A, E, R>,
  options?: Request.WorkOptions
): Effect.Effect<A, E | LockError, R | KeyValueClient> =>
  Effect.gen(function*() {
    const store = yield* KeyValueClient
    const takePart = (others?: Request.Options) =>
      Effect.flatMap(Request.make(store, "elections", name, "write", others), acquire)
    let token: number | undefined
    const title = JSON.stringify(name)
    const term = whileHolding(options, takePart, (held) => {
      const leadsAgain = token === undefined ? Effect.void : Effect.logInfo(`this program leads ${title} again`)
      token = held.token
      return Effect.andThen(leadsAgain, work(held))
    })
    // Take part again only after this leadership was lost. A `LockLost` can also come from another
    // lock that the work has taken, and is then an error of the work.
    const isOwn = (error: unknown): error is LockLost => error instanceof LockLost && error.token === token
    const reported = Effect.tapError(term, (error) =>
      isOwn(error)
        ? Effect.logWarning(
          `this program has lost the election ${title}, so its work was stopped, and it takes part again: ${error.message}`
        )
        : Effect.void)
    return yield* Effect.retry(reported, { while: isOwn })
  }))

/** The leader as it was at `revision`. */
interface View {
  readonly leader: Option.Option<Contender>
  readonly revision: number
}

const leaderToken = ({ leader }: View): number | undefined => Option.getOrUndefined(leader)?.token

/** Reads the leader, which is the program with the oldest key below `prefix`. */
const findFirst = Effect.fnUntraced(function*(
  store: KeyValueClient["Service"],
  prefix: string
): Effect.fn.Return<View, RangeError> {
  const { items: [entry], revision } = yield* store.range(prefix, { sortBy: "createRevision", limit: 1 })
  return { leader: Option.map(Option.fromUndefinedOr(entry), toContender), revision }
})

/**
 * Returns the present leader of an election.
 *
 * **Example** (Showing who leads)
 *
 * ```ts
 * import { Console, Effect, Option } from "effect"
 * import { Election } from "titan-raft"
 *
 * const show = Effect.flatMap(Election.leader("scheduler"), (leader) =>
 *   Console.log(Option.getOrUndefined(leader)?.label ?? "nobody"))
 * ```
 *
 * @category elections
 * @since 0.2.0
 */
export const leader = Effect.fnUntraced(function*(
  name: string
): Effect.fn.Return<Option.Option<Contender>, RangeError, KeyValueClient> {
  const store = yield* KeyValueClient
  yield* refuseIf(Request.nameProblem(name))
  return (yield* findFirst(store, prefixOf("elections", name))).leader
})

/**
 * Delivers the present leader, and then each new one. While nobody leads, the stream delivers
 * `Option.none()`.
 *
 * **Example** (Logging who leads)
 *
 * ```ts
 * import { Console, Option, Stream } from "effect"
 * import { Election } from "titan-raft"
 *
 * const follow = Stream.runForEach(Election.observe("scheduler"), (leader) =>
 *   Console.log(Option.match(leader, { onNone: () => "nobody leads", onSome: ({ label }) => `${label} leads` })))
 * ```
 *
 * @category elections
 * @since 0.2.0
 */
export const observe = (
  name: string
): Stream.Stream<Option.Option<Contender>, RangeError, KeyValueClient> =>
  Stream.unwrap(Effect.gen(function*() {
    const store = yield* KeyValueClient
    yield* refuseIf(Request.nameProblem(name))
    const prefix = prefixOf("elections", name)
    // Retry the first read without a time limit, because the program can start before the cluster.
    const patience = new Patience(name, Infinity, yield* Clock.Clock)
    /**
     * Waits until the leader may have changed: its key is deleted, or a first contender arrives.
     */
    const change = ({ leader, revision }: View) =>
      Option.match(leader, {
        onNone: () => nextChange(store, prefix, "put", revision + 1),
        onSome: ({ key }) => awaitDeletion(store, key, revision + 1)
      })
    const first: View | undefined = undefined
    return Stream.paginate(first, (seen: View | undefined) =>
      Effect.gen(function*() {
        const view = seen === undefined
          ? yield* patience.untilAnswered(findFirst(store, prefix))
          : yield* Effect.andThen(change(seen), untilAnswered(findFirst(store, prefix)))
        const isNew = seen === undefined || leaderToken(seen) !== leaderToken(view)
        return [isNew ? [view.leader] : [], Option.some<View | undefined>(view)] as const
      }))
  }))
