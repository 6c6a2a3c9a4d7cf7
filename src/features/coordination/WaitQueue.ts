/**
 * A program's place in the queue of a lock. The place is a key, and the keys' `createRevision`
 * gives the order of arrival. Every attempt to get the lock has its own key. When the program gives
 * up its place, it retries the deletion of that key until the cluster confirms it.
 */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type { KeyRange, Lease, Service } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { untilAnswered } from "../../services/retries/Retry.ts"
import type { Request } from "./LockOptions.ts"
import type { RequestError } from "./RequestError.ts"
import type { SharedLease } from "./SharedLeases.ts"

/** The part of the queue that is ahead of a place, as it was at `revision`. */
export interface View {
  readonly revision: number
  /** The `createRevision` of the place, or `undefined` if its key does not exist. */
  readonly token: number | undefined
  /** The key of the nearest earlier place that this one has to wait for, if there is one. */
  readonly before: string | undefined
}

/** Range options that return the newest keys first. */
const nearest = { sortBy: "createRevision", descending: true, keysOnly: true } as const

/** A condition that is true if none of the keys exists. */
export const areMissing = (keys: KeyRange): Txn.Condition =>
  Txn.version(typeof keys === "string" ? { prefix: keys } : keys).is(0)

const readLast = (queue: string) => Txn.range(queue, { ...nearest, limit: 1 })

const firstKey = ({ items }: Txn.Page): string | undefined => items[0]?.key

/**
 * Builds a read of the newest key in the first queue that isn't empty. With a single queue, the
 * read is a plain range instead of a nested transaction.
 */
const lastIn = (queue: string, others: ReadonlyArray<string>): Txn.Operation<string | undefined> => {
  if (others.length === 0) {
    const { operation, resultOf } = readLast(queue)
    return { operation, resultOf: (result) => firstKey(resultOf(result)) }
  }
  const { operation, resultOf } = Txn.all(readLast(queue), ...others.map(readLast))
  return { operation, resultOf: (result) => resultOf(result).results.map(firstKey).find((key) => key !== undefined) }
}

export class Place {
  readonly #request: Request
  readonly #shared: SharedLease
  readonly #lease: Lease
  readonly #id: string
  readonly key: string
  /**
   * The place's keys in other queues, for a request for several locks. All keys have the same
   * token, because one transaction writes them.
   */
  readonly others: ReadonlyArray<{ readonly key: string; readonly rivals: string }>
  /** The place's new key, if `move` was called. */
  #movedTo: string | undefined
  #isWritten = false
  /** The number of requests to write the key that were not answered, and may still arrive. */
  #unanswered = 0

  constructor(request: Request, shared: SharedLease, lease: Lease) {
    this.#request = request
    this.#shared = shared
    this.#lease = lease
    this.#id = shared.nextId(lease)
    this.key = request.prefix + this.#id
    this.others = (request.others ?? []).map(({ prefix, rivals }) => ({ key: prefix + this.#id, rivals }))
  }

  /** While this key exists, `join` fails, so a delayed request can't write an abandoned place. */
  get #abandoned(): string {
    return prefixOf("abandoned") + this.#id
  }

  /**
   * Writes the place's key if the request's conditions and the further conditions `others` hold,
   * and reads the queue. If the caller doesn't wait (`waitMs` is 0), the key is written only if no
   * conflicting place exists. The operations `also` run in the same transaction. The call is safe
   * to retry.
   */
  join(
    others: ReadonlyArray<Txn.Condition> = [],
    also: ReadonlyArray<Txn.Operation<unknown>> = []
  ): Effect.Effect<View, RequestError> {
    const { label, rivals, store, waitMs } = this.#request
    const conditions = [...this.#request.conditions ?? [], ...others]
    const otherQueues = this.others.map((one) => one.rivals)
    const free = waitMs === 0 ? [rivals, ...otherQueues].map(areMissing) : []
    const txn = Txn.if(Txn.isMissing(this.key), Txn.isMissing(this.#abandoned), ...conditions, ...free)
      .then(
        lastIn(rivals, otherQueues),
        Txn.put(this.key, label, { lease: this.#lease }),
        ...this.others.map(({ key }) => Txn.put(key, label, { lease: this.#lease })),
        ...also
      )
      .else(Txn.get(this.key))
    return Effect.suspend(() => {
      this.#unanswered++
      const answered = Effect.tapError(
        store.txn(txn),
        ({ outcome }) => Effect.sync(() => outcome === "not-applied" && this.#unanswered--)
      )
      return Effect.flatMap(answered, (done) => {
        const { revision } = done
        const token = done.succeeded ? revision : done.results[0]?.createRevision
        this.#unanswered--
        this.#isWritten = token !== undefined
        // The key exists already, so an earlier attempt of this request has written it. Read the
        // queue for that key.
        if (!done.succeeded && token !== undefined) return this.look(token)
        return Effect.succeed({ revision, token, before: done.succeeded ? done.results[0] : undefined })
      })
    })
  }

  /**
   * Checks that the place still exists, and finds the earlier place that it has to wait for. With
   * several queues, it stops at the first one that has such a place.
   */
  readonly look = Effect.fnUntraced(
    { self: this },
    function*(this: Place, token: number): Effect.fn.Return<View, RequestError> {
      let view = yield* this.#lookAt(token, this.key, this.#request.rivals)
      for (const { key, rivals } of this.others) {
        if (view.token === undefined || view.before !== undefined) break
        view = yield* this.#lookAt(token, key, rivals)
      }
      return view
    }
  )

  #lookAt(token: number, key: string, rivals: string): Effect.Effect<View, RequestError> {
    const before = { ...nearest, limit: 1, maxCreateRevision: token - 1 }
    return Effect.map(
      this.#request.store.txn(Txn.all(Txn.get(key), Txn.range(rivals, before))),
      ({ results: [own, page], revision }) => ({
        revision,
        // `titan recover` can give keys new revisions. If the key's revision differs from the
        // token, the place counts as lost.
        token: own?.createRevision === token ? token : undefined,
        before: page?.items[0]?.key
      })
    )
  }

  /**
   * Moves the place to another prefix, where it gets a new token. Returns `undefined` if the place
   * was lost. The same request can be sent again.
   */
  move(
    token: number,
    prefix: string
  ): Effect.Effect<{ readonly key: string; readonly token: number } | undefined, RequestError> {
    const { label, store } = this.#request
    const key = prefix + this.#id
    const txn = Txn.if(Txn.createRevision(this.key).is(token))
      .then(Txn.delete(this.key), Txn.put(key, label, { lease: this.#lease }), Txn.get(key))
      .else(Txn.get(key))
    return Effect.suspend(() => {
      this.#movedTo = key
      return Effect.map(store.txn(txn), (done) => {
        const own = done.succeeded ? done.results[2] : done.results[0]
        return own === undefined ? undefined : { key, token: own.createRevision }
      })
    })
  }

  /**
   * Deletes the place's key, and retries until the cluster confirms it or the lease has ended. If
   * an unanswered `join` may still arrive, it also writes the key `#abandoned`, which makes that
   * `join` fail. A lease that this program merely couldn't renew doesn't count as ended, because it
   * can survive an outage of the cluster, and the key with it.
   */
  get remove(): Effect.Effect<unknown, RequestError> {
    return Effect.clockWith((clock) => {
      if (!this.#isWritten && this.#unanswered === 0) return Effect.void
      const removed = this.#unanswered > 0 ? this.#deleteAndForbid(clock) : this.#delete()
      return this.#shared.unlessLost(removed, (reason) => reason === "Ended" ? Effect.void : undefined)
    })
  }

  get #deletions(): ReadonlyArray<Txn.Operation<unknown>> {
    const moved = this.#movedTo === undefined ? [] : [this.#movedTo]
    return [this.key, ...this.others.map(({ key }) => key), ...moved].map((key) => Txn.delete(key))
  }

  /** Deletes the place's keys. A single key is deleted without a transaction, which is cheaper. */
  #delete(): Effect.Effect<unknown, RequestError> {
    const { store } = this.#request
    // Use `deleteRange`, because `store.delete` encodes its request with Schema, which is slower.
    return this.others.length === 0 && this.#movedTo === undefined
      ? untilAnswered(store.deleteRange({ key: this.key }))
      : untilAnswered(store.txn(Txn.all(...this.#deletions)))
  }

  #deleteAndForbid(clock: Clock.Clock): Effect.Effect<unknown, RequestError> {
    const forbid = Txn.put(this.#abandoned, "", { lease: this.#lease })
    const former = this.#shared.forbid(this.#abandoned, clock).map((key) => Txn.delete(key))
    return untilAnswered(this.#request.store.txn(Txn.all(...this.#deletions, forbid, ...former))).pipe(
      // A full store refuses to write `#abandoned`. It refuses the delayed `join` too, so deleting
      // the keys is enough.
      Effect.catchTag("DiskFull", () => this.#delete()),
      Effect.catchTag("LeaseNotFound", () => Effect.void)
    )
  }
}

/** The pause before keys are read again, while no server accepts a watch. */
const lookAgainMs = 1000

/** The time that a watch gets to start. If it takes longer, the keys are read again. */
const startMsMax = 5000

/**
 * Waits for the next change of some keys, from a revision on. Can also end earlier, when the
 * history is compacted or no server accepts the watch, so read the keys again afterwards.
 */
export const nextChange = (
  store: Service,
  keys: KeyRange,
  only: "put" | "delete",
  from: number
): Effect.Effect<void> =>
  Effect.suspend(() => {
    let hasStarted = false
    const changed = store.watchRevisions(keys, { from, only, atLeader: true }).pipe(
      Stream.tap(() => Effect.sync(() => hasStarted = true)),
      Stream.filter(({ changes }) => changes.length > 0),
      Stream.runHead,
      Effect.asVoid,
      Effect.catch((error) => error._tag === "Compacted" ? Effect.void : Effect.sleep(lookAgainMs))
    )
    const late = Effect.flatMap(Effect.sleep(startMsMax), () => hasStarted ? Effect.never : Effect.void)
    return Effect.raceFirst(changed, late)
  })

/**
 * Waits until a key is deleted. Like `nextChange`, it can end early, so read the key afterwards.
 */
export const awaitDeletion = (store: Service, key: string, from: number): Effect.Effect<void> =>
  nextChange(store, { key }, "delete", from)
