/**
 * Fixes the first revision of a watch before the watch has reached a server, so that a program can
 * call `watch`, write, and then iterate.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import { bound } from "../../../services/BoundService.ts"
import type { NoLeader, RaftClient } from "../../../services/RaftClient.ts"
import type { Service } from "./Service.ts"
import type { WatchOptions } from "./Watch.ts"

type Client = RaftClient["Service"]

/** The first revision of a watch, or `undefined` if the cluster refuses to tell it. */
type Start = Deferred.Deferred<number | undefined>

/** A member of the store, so that a decorator's spread copies it. */
const unfixed = Symbol("titan/kv/unfixedStarts")

/** The starts of stores that lack this member. Their writes don't wait. */
const ofOtherStores = new WeakMap<Service, Set<Start>>()

/** Returns the starts that are not fixed yet. */
const unfixedOf = (store: Service): Set<Start> => {
  const open: Set<Start> = Reflect.get(store, unfixed) ?? ofOtherStores.get(store) ?? new Set()
  if (!(unfixed in store)) ofOtherStores.set(store, open)
  return open
}

/** The time after which a caller that waits for a start sends a request of its own. */
const patienceMs = 250

/** Fixes the starts of all earlier watches. They stay open if no leader answers. */
const fix = (store: Service): Effect.Effect<void, NoLeader> =>
  Effect.suspend(() => {
    const open = unfixedOf(store)
    const earlier = [...open]
    const next = Effect.matchEffect(store.describe, {
      onSuccess: ({ revision }) => Effect.succeed(revision + 1),
      onFailure: (error) => error._tag === "NoLeader" ? Effect.fail(error) : Effect.undefined
    })
    return Effect.map(next, (revision) => {
      for (const start of earlier) open.delete(start)
      for (const start of earlier) Deferred.doneUnsafe(start, Exit.succeed(revision))
    })
  })

const fixLater = (store: Service): Effect.Effect<void, NoLeader> => Effect.delay(fix(store), patienceMs)

/** Waits until `starts` are fixed. Without a leader, it fails at the deadline of the client. */
const untilFixed = (store: Service, starts: ReadonlyArray<Start>): Effect.Effect<void, NoLeader> =>
  Effect.raceFirst(Effect.forEach(starts, Deferred.await, { discard: true }), fixLater(store))

/** Makes a store whose writes wait for earlier calls of {@link begin}. */
export const orderingWrites = (client: Client, make: (client: Client) => Service): Service => {
  const open = new Set<Start>()
  const propose: Client["propose"] = (command) =>
    Effect.suspend(() =>
      open.size === 0
        ? client.propose(command)
        : Effect.andThen(untilFixed(store, [...open]), () => client.propose(command))
    )
  const store = make({ ...bound(client), propose })
  return Object.assign(store, { [unfixed]: open })
}

/**
 * Asks for a revision that follows all acknowledged writes, and that no later write of this store
 * precedes. Returns an effect that waits for it for as long as the cluster has no leader.
 */
export const begin = (store: Service): Effect.Effect<Effect.Effect<number | undefined>> =>
  Effect.suspend(() => {
    const start: Start = Deferred.makeUnsafe()
    unfixedOf(store).add(start)
    const fixed = Effect.andThen(Effect.eventually(untilFixed(store, [start])), Deferred.await(start))
    return Effect.as(Effect.ignore(fix(store)), fixed)
  })

/** Opens a stream once its start is known. Invalid arguments fail even while that takes long. */
export const openAt = <A, E, E2>(
  start: Effect.Effect<number | undefined, E2>,
  open: (from: number | undefined) => Stream.Stream<A, E>
): Stream.Stream<A, E | E2> => {
  const refused = Effect.delay(Effect.suspend(() => Stream.runDrain(open(undefined))), patienceMs)
  return Stream.unwrap(Effect.map(Effect.raceFirst(start, Effect.andThen(refused, Effect.never)), open))
}

/** Returns true if the options of a watch leave its start open. Invalid options do not. */
export const isOpen = (options: WatchOptions | undefined = {}): boolean =>
  typeof options === "object" && options !== null && options.from === undefined && options.after === undefined

/** Adds the first revision to the options of a watch. */
export const from = (revision: number | undefined, options: WatchOptions | undefined): WatchOptions | undefined =>
  revision === undefined ? options : { ...options, from: revision }
