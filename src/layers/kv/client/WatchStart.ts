/**
 * Chooses the first revision of a watch before the watch has reached a server. A program can then
 * call `watch`, write a key, and only afterwards iterate over the changes, without missing its own
 * write.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { bound } from "../../../services/composition/BoundService.ts"
import type { NoLeader, RaftClient } from "../../../services/RaftClient.ts"
import { patienceMs, type Position, StartBarrier } from "../../../services/retries/StartBarrier.ts"
import type { Service } from "./Service.ts"
import type { WatchOptions } from "./Watch.ts"

type Client = RaftClient["Service"]

/**
 * The property under which a store keeps its `StartBarrier`. It is a property, so that a wrapper
 * such as `{ ...store }` has the barrier too.
 */
const barrier = Symbol("titan/kv/startBarrier")

const nextRevision = (store: Service): Effect.Effect<Position, NoLeader> =>
  Effect.matchEffect(store.describe, {
    onSuccess: ({ revision }) => Effect.succeed(revision + 1),
    onFailure: (error) => error._tag === "NoLeader" ? Effect.fail(error) : Effect.undefined
  })

/**
 * Makes a store that holds back each write until the watches begun before it ({@link begin}) have
 * their first revision, so that those watches see the write.
 */
export const orderingWrites = (client: Client, make: (client: Client) => Service): Service => {
  const starts = new StartBarrier()
  const present = Effect.suspend(() => nextRevision(store))
  const store: Service = make({ ...bound(client), propose: starts.holding(present, client.propose, client) })
  return Object.assign(store, { [barrier]: starts })
}

/**
 * Asks the cluster for the revision at which a new watch must start. A watch from that revision
 * skips all writes acknowledged so far, and sees all later writes through `store`. The inner effect
 * waits for the revision, and retries while the cluster has no leader.
 */
export const begin = (store: Service): Effect.Effect<Effect.Effect<number | undefined>> =>
  Effect.suspend(() => {
    // A store that a program has built itself has no barrier, so its writes don't wait.
    const starts: StartBarrier = Reflect.get(store, barrier) ?? new StartBarrier()
    return Effect.map(starts.begin(nextRevision(store)), Effect.eventually)
  })

/**
 * Waits until `start` returns the first revision, and then opens the stream from there. The stream
 * reports invalid arguments only once it runs. So if the wait takes longer than `patienceMs`, this
 * also runs the stream without a revision, only to get such an error, and discards its elements.
 */
export const openAt = <A, E, E2>(
  start: Effect.Effect<number | undefined, E2>,
  open: (from: number | undefined) => Stream.Stream<A, E>
): Stream.Stream<A, E | E2> => {
  const refused = Effect.delay(Effect.suspend(() => Stream.runDrain(open(undefined))), patienceMs)
  return Stream.unwrap(Effect.map(Effect.raceFirst(start, Effect.andThen(refused, Effect.never)), open))
}

/**
 * Returns true if the options of a watch give neither `from` nor `after`, so that its first
 * revision is still to be chosen. Returns false if the options are not an object.
 */
export const isOpen = (options: WatchOptions | undefined = {}): boolean =>
  typeof options === "object" && options !== null && options.from === undefined && options.after === undefined

/** Adds the first revision to the options of a watch. */
export const from = (revision: number | undefined, options: WatchOptions | undefined): WatchOptions | undefined =>
  revision === undefined ? options : { ...options, from: revision }
