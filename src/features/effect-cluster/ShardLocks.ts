/**
 * The shard locks of a runner. They are attached to one lease, which the runner's process renews
 * without writing to the log.
 *
 * Every few seconds, Effect's `Sharding` asks whether the runner still holds its locks, and stops
 * the runner's entities if not. So this class must report a loss while there is still time to stop
 * them: see `#isSafe`. A *session* is one lease of a runner, with the locks attached to it.
 */
import * as Clock from "effect/Clock"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as Txn from "../../layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import { bootMs } from "../../services/time/BootClock.ts"
import type { ClusterKeys } from "./ClusterKeys.ts"
import { leaseShare, verifyMs } from "./Limits.ts"
import { ShardsLost } from "./StorageErrors.ts"

/** The most locks that one transaction takes. Each needs three of its 128 operations. */
const locksPerTxn = 42

interface Session {
  readonly lease: KeyValueClient.Lease
  readonly scope: Scope.Closeable
  /** The least time that the lease must have left for the locks to count as held. See `#isSafe`. */
  readonly safeMs: number
  /**
   * The shards whose locks this runner holds, each with the time (`bootMs`) at which `Sharding`
   * last acquired or refreshed it.
   */
  readonly shards: Map<string, number>
  /**
   * The shards whose lock request got no answer, with the time of the request. The runner may own
   * them without knowing it.
   */
  readonly asked: Map<string, number>
  /** Shards that are being released, because they stayed in `asked` for longer than the `ttl`. */
  readonly releasing: Set<string>
  isLost: boolean
  verifiedAt: number
}

const splitChunks = <A>(items: ReadonlyArray<A>): ReadonlyArray<ReadonlyArray<A>> =>
  Array.from(
    { length: Math.ceil(items.length / locksPerTxn) },
    (_, i) => items.slice(i * locksPerTxn, (i + 1) * locksPerTxn)
  )

export class ShardLocks {
  readonly #store: KeyValueClient.Service
  readonly #keys: ClusterKeys
  readonly #scope: Scope.Scope
  /** The sessions by runner address. A real program has one runner, but a test has several. */
  readonly #sessions = new Map<string, Session>()
  readonly #oneAtATime = Semaphore.makeUnsafe(1).withPermits(1)
  #isUsed = false

  constructor(store: KeyValueClient.Service, keys: ClusterKeys, scope: Scope.Scope) {
    this.#store = store
    this.#keys = keys
    this.#scope = scope
  }

  /**
   * Returns the lease of a runner, and begins one if necessary. Fails if the runner has lost its
   * lease and not yet released its shards.
   */
  leaseOf(address: string) {
    return Effect.map(this.#sessionOf(address), ({ lease }) => lease)
  }

  #sessionOf(address: string) {
    return this.#oneAtATime(Effect.gen({ self: this }, function*() {
      const known = this.#sessions.get(address)
      if (known !== undefined) {
        if (!known.isLost) return known
        if (known.shards.size > 0) return yield* new ShardsLost({ runner: address })
        yield* this.#end(address, known)
      }
      return yield* this.#begin(address)
    }))
  }

  #begin(address: string) {
    return Effect.uninterruptibleMask((restore) =>
      Effect.gen({ self: this }, function*() {
        const config = Option.getOrElse(
          yield* Effect.serviceOption(ShardingConfig.ShardingConfig),
          () => ShardingConfig.defaults
        )
        const expirationMs = Duration.toMillis(Duration.fromInputUnsafe(config.shardLockExpiration))
        const refreshMs = Duration.toMillis(Duration.fromInputUnsafe(config.shardLockRefreshInterval))
        const ttl = Math.ceil(expirationMs * leaseShare)
        const scope = yield* Scope.fork(this.#scope)
        const lease = yield* restore(Scope.provide(this.#store.lease({ ttl }), scope)).pipe(
          Effect.onError((cause) => Scope.close(scope, Exit.failCause(cause)))
        )
        const safeMs = Math.min(refreshMs, expirationMs / 3) + ttl / 10
        const session: Session = {
          lease,
          scope,
          safeMs,
          shards: new Map(),
          asked: new Map(),
          releasing: new Set(),
          isLost: false,
          verifiedAt: -Infinity
        }
        yield* Effect.forkIn(
          Effect.catch(lease.lost, () => Effect.sync(() => session.isLost = true)),
          scope
        )
        this.#isUsed = true
        this.#sessions.set(address, session)
        return session
      })
    )
  }

  #end(address: string, session: Session): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (this.#sessions.get(address) === session) this.#sessions.delete(address)
      return Scope.close(session.scope, Exit.void)
    })
  }

  /**
   * Returns true if the lease lasts until `Sharding` asks again, and then long enough to stop all
   * entities. The client starts to renew the lease when two thirds of its `ttl` are left, so a
   * short outage does no harm.
   */
  #isSafe({ isLost, lease, safeMs }: Session): Effect.Effect<boolean> {
    return Effect.map(lease.remainingMs, (remainingMs) => !isLost && remainingMs >= safeMs)
  }

  /** Locks the shards that are free. Writes nothing if all are taken. */
  acquire(address: string, requested: ReadonlyArray<string>) {
    return Effect.gen({ self: this }, function*() {
      const session = yield* this.#sessionOf(address)
      const now = bootMs(yield* Clock.Clock)
      const { asked, lease, releasing } = session
      const shards = requested.filter((shard) => !releasing.has(shard))
      for (const shard of shards) asked.set(shard, now)
      const owners = yield* this.#owners
      const isMine = (shard: string) => owners.get(this.#keys.shard(shard).lock) === lease.id
      const free = shards.filter((shard) => !owners.has(this.#keys.shard(shard).lock))
      const taken = yield* Effect.forEach(splitChunks(free), (some) => this.#take(address, lease, some), {
        concurrency: "unbounded"
      })
      if (!(yield* this.#isSafe(session))) return yield* new ShardsLost({ runner: address })
      const acquired = [...shards.filter(isMine), ...taken.flat()]
      for (const shard of shards) asked.delete(shard)
      for (const shard of acquired) session.shards.set(shard, now)
      return acquired
    })
  }

  /** The lease of each lock, by its key. */
  get #owners() {
    return Effect.map(
      this.#store.range(this.#keys.locks, { keysOnly: true }),
      ({ items }) => new Map(items.map(({ key, lease }) => [key, lease]))
    )
  }

  #take(address: string, lease: KeyValueClient.Lease, shards: ReadonlyArray<string>) {
    const attempts = shards.map((shard) => {
      const { lock } = this.#keys.shard(shard)
      return Txn.if(Txn.isMissing(lock)).then(Txn.put(lock, address, { lease }))
    })
    return Effect.map(
      this.#store.txn(Txn.all(...attempts)),
      ({ results }) => shards.filter((_, i) => results[i]?.succeeded === true)
    )
  }

  /** Returns those of the shards that the runner still owns. Writes nothing to the log. */
  refresh(address: string, shards: ReadonlyArray<string>) {
    return Effect.gen({ self: this }, function*() {
      const session = this.#sessions.get(address)
      if (session === undefined) return []
      if (!(yield* this.#isSafe(session))) {
        // After a failure, `Sharding` refreshes an empty list to test whether the store works.
        if (shards.length === 0) return yield* Effect.as(this.#store.get(this.#keys.runner(address)), [])
        // `Sharding` retries a refresh that fails. Only a defect makes it stop its entities.
        return yield* Effect.die(new ShardsLost({ runner: address }))
      }
      const now = bootMs(yield* Clock.Clock)
      for (const shard of shards) if (session.shards.has(shard)) session.shards.set(shard, now)
      if (now - session.verifiedAt >= verifyMs) {
        session.verifiedAt = now
        // Locks normally disappear only with their lease. This check finds the exceptions, mainly
        // locks that an operator has deleted.
        yield* Effect.ignore(Effect.timeoutOption(this.#verify(session, now), 1000))
      }
      return shards.filter((shard) => session.shards.has(shard))
    })
  }

  /**
   * Compares the session with the store, and forgets locks that are gone. Also releases locks that
   * `Sharding` has not refreshed for a whole `ttl`, because `Sharding` evidently doesn't know that
   * the runner holds them.
   */
  #verify(session: Session, now: number) {
    return Effect.gen({ self: this }, function*() {
      const { lease, shards } = session
      const before = [...shards]
      const owners = yield* this.#owners
      for (const [shard, mentionedAt] of before) {
        const { lock } = this.#keys.shard(shard)
        if (owners.get(lock) !== lease.id) shards.delete(shard)
        else if (now - mentionedAt > lease.ttlMs) yield* this.#release(session, shard)
      }
      yield* this.#releaseUnknown(session, owners, now)
    })
  }

  /**
   * Releases locks that the runner owns only because an unanswered request took effect. A shard
   * that the runner has asked for again within the last `ttl` is left alone.
   */
  #releaseUnknown(session: Session, owners: ReadonlyMap<string, number>, now: number) {
    const { asked, lease, releasing, shards } = session
    const old = [...asked].flatMap(([shard, at]) => now - at > lease.ttlMs && !shards.has(shard) ? [shard] : [])
    const owned = old.filter((shard) => owners.get(this.#keys.shard(shard).lock) === lease.id)
    for (const shard of old) asked.delete(shard)
    // A shard stays in `releasing` until its release succeeds, so the next call retries it.
    for (const shard of owned) releasing.add(shard)
    return Effect.forEach(
      releasing,
      (shard) => Effect.andThen(this.#release(session, shard), Effect.sync(() => releasing.delete(shard))),
      { concurrency: "unbounded", discard: true }
    )
  }

  release(address: string, shard: string) {
    return Effect.suspend(() => {
      const session = this.#sessions.get(address)
      return session === undefined ? Effect.void : this.#release(session, shard)
    })
  }

  #release(session: Session, shard: string) {
    const { lock } = this.#keys.shard(shard)
    return Effect.andThen(
      this.#store.txn(Txn.if(Txn.lease(lock).is(session.lease.id)).then(Txn.delete(lock))),
      Effect.sync(() => {
        session.shards.delete(shard)
      })
    )
  }

  /**
   * Releases all shards of a runner. If the runner's lease was lost, this ends the session, so that
   * the runner can get a new lease.
   */
  releaseAll(address: string) {
    return Effect.gen({ self: this }, function*() {
      const session = this.#sessions.get(address)
      if (session === undefined) return
      if (session.isLost) return yield* this.#end(address, session)
      const { lease, shards } = session
      const owners = yield* this.#owners
      const mine = [...owners].flatMap(([lock, owner]) => owner === lease.id ? [lock] : [])
      yield* Effect.forEach(
        splitChunks(mine),
        (some) =>
          this.#store.txn(Txn.all(...some.map((lock) => Txn.if(Txn.lease(lock).is(lease.id)).then(Txn.delete(lock))))),
        { concurrency: "unbounded", discard: true }
      )
      shards.clear()
    })
  }

  /**
   * Returns those of `shards` that this process may serve now, by its own clock. If no runner has
   * ever had a lease in this process, it returns all of them.
   */
  served(shards: ReadonlyArray<string>): Effect.Effect<ReadonlyArray<string>> {
    return Effect.gen({ self: this }, function*() {
      if (!this.#isUsed) return shards
      const served = new Set<string>()
      for (const session of this.#sessions.values()) {
        if (session.isLost || (yield* session.lease.remainingMs) === 0) continue
        for (const shard of session.shards.keys()) served.add(shard)
      }
      return shards.filter((shard) => served.has(shard))
    })
  }

  /**
   * True if this process owns the first locked shard in key order, or if no shard is locked. This
   * picks the one runner that deletes old requests.
   */
  get isFirstOwner() {
    return Effect.map(
      this.#store.range(this.#keys.locks, { keysOnly: true, limit: 1 }),
      ({ items: [first] }) =>
        first === undefined || [...this.#sessions.values()].some(({ lease }) => lease.id === first.lease)
    )
  }

  /** A condition for writes: no other runner owns the shard. */
  notTaken(shard: string): Txn.Condition {
    const { lock } = this.#keys.shard(shard)
    // Use a range of one key instead of the key itself. A condition on a range is also true if the
    // range is empty, so the write is allowed if nobody holds the lock.
    const range = { from: lock, to: `${lock}\0` }
    for (const { lease, shards } of this.#sessions.values()) {
      if (shards.has(shard)) return Txn.lease(range).is(lease.id)
    }
    return Txn.version(range).is(0)
  }
}
