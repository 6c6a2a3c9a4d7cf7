/** Uses of every feature that depends on time or on random numbers. Each notes what happens. */
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as Persistable from "effect/persistence/Persistable"
import * as PersistedCache from "effect/persistence/PersistedCache"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"

export interface Use {
  /** Differs for each use in a test. */
  readonly name: string
  /** The length of what it waits for, in whole seconds. */
  readonly ms: number
  readonly note: (text: string) => Effect.Effect<void>
}

export const databases = { shop: { migrations: { "1_rows": "create table rows (name text, at text)" } } }

const store = KeyValueClient.KeyValueClient

const queueOf = (name: string) => JobQueue.make({ name, payload: Schema.String })

class Rate extends Persistable.Class<{ payload: { id: string } }>()("Rate", {
  primaryKey: ({ id }) => id,
  success: Schema.String
}) {}

/** Runs `effect` at the beginning, well before `ms` have passed, and well after that. */
const probing = <E, R>(ms: number, effect: Effect.Effect<unknown, E, R>) =>
  Effect.forEach([0, 0.4 * ms, 1.2 * ms], (pauseMs) => Effect.delay(effect, pauseMs))

export const uses = {
  "a lease that nobody renews": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const { leases, put, watch } = yield* store
    const { revision } = yield* put(name, "", { lease: yield* leases.grant({ ttl: ms }) })
    yield* Stream.runHead(watch({ key: name }, { from: revision + 1 }))
    yield* note("ends")
  }),

  "a lease that the program renews once": Effect.fnUntraced(function*({ ms, note }: Use) {
    const { leases } = yield* store
    const lease = yield* leases.grant({ ttl: ms })
    yield* Effect.delay(leases.keepAlive(lease), ms / 2)
    const exists = Effect.flatMap(Effect.isSuccess(leases.get(lease)), (is) => note(`exists: ${is}`))
    yield* probing(ms, exists)
  }),

  "a lease that is kept": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const { get, lease: keep, put } = yield* store
    const lease = yield* keep({ ttl: "6 seconds" })
    yield* put(name, "", { lease })
    yield* lease.whileHeld(Effect.sleep(ms))
    yield* note(`is there: ${Option.isSome(yield* get(name))}, reliable: ${(yield* lease.remainingMs) > 1000}`)
    yield* note(`the leader's time differs: ${Math.abs((yield* lease.leaderTimeMs) - (yield* nowMs)) > 1000}`)
  }),

  "a lease that another program revokes": Effect.fnUntraced(function*({ ms, note }: Use) {
    const { lease: keep, leases } = yield* store
    const lease = yield* keep({ ttl: "6 seconds" })
    yield* Effect.delay(leases.revoke(lease), ms)
    // The client learns it from its next renewal, whose moment differs.
    yield* Effect.sleep("3 seconds")
    yield* note(`is lost: ${(yield* lease.remainingMs) === 0}`)
  }),

  "one of many locks, which an operator deletes": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const held = yield* Effect.forEach(Array.from({ length: 18 }, (_, i) => `${name} ${i}`), (one) => Lock.acquire(one))
    const { key, remainingMs } = held[17] as Lock.Held
    yield* Effect.delay((yield* store).delete(key), ms)
    yield* Effect.sleep("3 seconds")
    yield* note(`is lost: ${(yield* remainingMs) === 0}`)
  }),

  "a job that is removed while a program waits for it": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const queue = yield* queueOf(name)
    const { id } = yield* queue.add("")
    const waiting = yield* Effect.forkChild(queue.result(id))
    yield* Effect.delay(queue.remove(id), ms)
    yield* Effect.sleep("11 seconds")
    yield* note(`has ended: ${waiting.pollUnsafe() !== undefined}`)
  }),

  "a schedule that is rolled back": Effect.fnUntraced(function*({ name, note }: Use) {
    let runs = 0
    yield* Effect.forkChild(CronJob.run(name, "*/10 * * * * *", () => Effect.sync(() => void runs++)))
    yield* Effect.delay(Effect.timeoutOption(CronJob.run(name, "0 3 * * *", () => Effect.void), 2000), 2000)
    runs = 0
    yield* Effect.sleep("75 seconds")
    yield* note(`runs again: ${runs > 0}`)
  }),

  "a lock with waiters": ({ ms, name, note }: Use) => {
    const take = (who: string, afterMs: number, wait?: number) =>
      Lock.withLock(
        name,
        () => Effect.andThen(note(`${who} holds`), Effect.sleep(ms)),
        wait === undefined ? {} : { wait }
      ).pipe(
        Effect.catch(({ _tag }) => note(`${who}: ${_tag}`)),
        Effect.delay(afterMs)
      )
    return Effect.all([take("a", 0), take("b", 1000), take("c", 2000, ms / 2), take("d", 3 * ms)], { concurrency: 4 })
  },

  "permits, an election and a barrier": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    yield* Effect.forkChild(Election.whileElected(name, () => Effect.andThen(note("leads"), Effect.never)))
    const party = (i: number) =>
      Semaphore.withPermits(name, { permits: 1 }, () => Effect.sleep(ms / 2)).pipe(
        Effect.delay(1000 * i),
        Effect.andThen(Barrier.wait(name, 2)),
        Effect.andThen(note("passes"))
      )
    yield* Effect.forEach([0, 1], party, { concurrency: 2 })
  }),

  "a delayed job that fails and takes too long": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const queue = yield* queueOf(name)
    let attempts = 0
    const work = () => Effect.andThen(note("runs"), ++attempts === 1 ? Effect.fail("busy") : Effect.never)
    yield* Effect.forkChild(queue.work(work, { ttl: "5 seconds" }))
    const failed = yield* Effect.flip(queue.run("", { delay: ms, attempts: 2, backoff: ms / 2, timeLimit: ms / 2 }))
    yield* note(failed._tag)
  }),

  "jobs with a rate limit, whose results expire": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const queue = yield* queueOf(name)
    yield* Effect.forkChild(queue.work((job) => note(`runs ${job}`), { limit: { jobs: 1, per: ms / 2 } }))
    yield* queue.add("a")
    yield* queue.add("b", { id: "b", keep: ms })
    yield* Effect.sleep(0.6 * ms)
    yield* probing(ms, Effect.flatMap(queue.get("b"), (job) => note(`is kept: ${Option.isSome(job)}`)))
  }),

  "a flow": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const queue = yield* queueOf(name)
    yield* Effect.forkChild(queue.work((job) => note(`runs ${job}`)))
    yield* queue.run("parent", { children: [{ payload: "late", delay: ms }, { payload: "early" }] })
  }),

  "a job that sleeps and waits for messages": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const queue = yield* queueOf(name)
    yield* Effect.forkChild(queue.workflow(Effect.fnUntraced(function*(_, job) {
      yield* job.sleep("nap", ms / 2)
      yield* job.step("wake", note("wakes"))
      yield* job.waitFor("sent")
      yield* job.step("read", note("has the message"))
      yield* job.waitFor("never", { timeout: ms / 2 })
      yield* note("gives up")
    })))
    const { id } = yield* queue.add("", { keep: ms })
    yield* Effect.delay(queue.send(id, "sent", 1), ms)
    yield* queue.result(id)
  }),

  "a schedule that adds jobs": Effect.fnUntraced(function*({ name, note }: Use) {
    const queue = yield* queueOf(name)
    yield* queue.schedule("often", "*/20 * * * * *", "")
    return yield* queue.work((_, { id }) => note(id))
  }),

  "a queue of Effect": ({ ms, name, note }: Use) =>
    Effect.gen(function*() {
      const queue = yield* PersistedQueue.make({ name, schema: Schema.String })
      yield* Effect.forkChild(Effect.delay(queue.offer("a", { id: "a" }), ms))
      yield* queue.take(note)
    }).pipe(Effect.provide(Layer.provide(PersistedQueue.layer, Persistence.layerPersistedQueueStore()))),

  "a schedule": ({ name, note }: Use) => CronJob.run(name, "*/20 * * * * *", ({ at }) => note(at.toISOString())),

  "a cache": ({ ms, name, note }: Use) =>
    Effect.gen(function*() {
      const lookup = () => Effect.as(note("looks up"), "")
      const cache = yield* PersistedCache.make(lookup, { storeId: name, timeToLive: () => Duration.millis(ms) })
      yield* probing(ms, cache.get(new Rate({ id: "a" })))
    }).pipe(Effect.provide(Persistence.layer)),

  "a rate limit": ({ ms, name, note }: Use) =>
    Effect.gen(function*() {
      const consume = (yield* RateLimiter.RateLimiter).consume({ key: name, limit: 1, window: ms })
      yield* probing(ms, Effect.flatMap(Effect.isSuccess(consume), (is) => note(`is allowed: ${is}`)))
    }).pipe(Effect.provide(Layer.provide(RateLimiter.layer, Persistence.layerRateLimiterStore()))),

  "a circuit breaker": ({ ms, name, note }: Use) =>
    Effect.gen(function*() {
      const call = (yield* CircuitBreaker.CircuitBreaker).execute({ key: name })(
        Effect.andThen(note("calls"), Effect.fail("down"))
      )
      yield* probing(ms, Effect.ignore(call))
    }).pipe(Effect.provide(Layer.provide(
      CircuitBreaker.layer({ tripPolicy: CircuitBreaker.consecutive(1), openDuration: ms }),
      Persistence.layerCircuitBreakerStore()
    ))),

  "a database with a job": Effect.fnUntraced(function*({ ms, name, note }: Use) {
    const shop = Database.make(yield* RaftClient.RaftClient, "shop")
    const queue = yield* queueOf(name)
    const age = shop.get("select (unixepoch() - at) * 1000 >= ? as isOld from rows where name = ?", [ms - 1000, name])
    yield* shop.transaction((tx) =>
      Effect.all([
        tx.run("insert into rows values (?, unixepoch())", [name]),
        tx.add(queue, "", { delay: ms }),
        tx.add(queue, "")
      ])
    )
    return yield* queue.work(() => Effect.flatMap(age, (row) => note(JSON.stringify(row))))
  })
}

const nowMs = Effect.clockWith((clock) => clock.currentTimeMillis)
