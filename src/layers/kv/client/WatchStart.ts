/**
 * Fixes the first revision of a watch before the watch has reached a server, so that a program can
 * call `watch`, write, and then iterate.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { RaftClient } from "../../../services/RaftClient.ts"
import type { Service } from "./Service.ts"
import type { WatchOptions } from "./Watch.ts"

type Client = RaftClient["Service"]

/** The unanswered reads of `nextRevision`, for each store. */
const reads = new WeakMap<Service, Set<Deferred.Deferred<void>>>()

/** Makes a store whose writes wait for earlier calls of {@link nextRevision}. */
export const orderingWrites = (client: Client, make: (client: Client) => Service): Service => {
  const pending = new Set<Deferred.Deferred<void>>()
  const propose: Client["propose"] = (command) =>
    Effect.suspend(() =>
      pending.size === 0
        ? client.propose(command)
        : Effect.andThen(Effect.forEach([...pending], Deferred.await), () => client.propose(command))
    )
  const store = make({ ...client, propose })
  reads.set(store, pending)
  return store
}

/**
 * Returns a revision that follows all acknowledged writes, and that no later write of this store
 * precedes. Returns `undefined` if the cluster does not answer, because a watch waits for it.
 */
export const nextRevision = (store: Service): Effect.Effect<number | undefined> =>
  Effect.suspend(() => {
    const answered = Deferred.makeUnsafe<void>()
    reads.get(store)?.add(answered)
    return store.describe.pipe(
      Effect.match({ onSuccess: ({ revision }) => revision + 1, onFailure: () => undefined }),
      Effect.ensuring(Effect.suspend(() => {
        reads.get(store)?.delete(answered)
        return Deferred.succeed(answered, undefined)
      }))
    )
  })

/** Returns true if the options of a watch leave its start open. Invalid options do not. */
export const isOpen = (options: WatchOptions | undefined = {}): boolean =>
  typeof options === "object" && options !== null && options.from === undefined && options.after === undefined

/** Adds the first revision to the options of a watch. */
export const from = (revision: number | undefined, options: WatchOptions | undefined): WatchOptions | undefined =>
  revision === undefined ? options : { ...options, from: revision }
