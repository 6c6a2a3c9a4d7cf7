import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { codecs } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as LeaseKeeper from "../../../../src/layers/kv/leases/LeaseKeeper.ts"
import type { Grant, GrantTable } from "../../../../src/layers/kv/store/Replica.ts"
import { Overloaded, type ProposeError } from "../../../../src/services/errors/RaftErrors.ts"
import { make, put } from "../store/coordinated.ts"

/** The replicated leases, which a test grants and ends. */
class Leases implements GrantTable {
  readonly #grants = new Map<number, Grant>()
  /** The number of leases that the last reader of `all` has got. */
  readCount = 0
  readonly listeners = new Set<Parameters<GrantTable["onChanged"]>[0]>()

  get size(): number {
    return this.#grants.size
  }

  get(lease: number): Grant | undefined {
    return this.#grants.get(lease)
  }

  *all(): Generator<readonly [number, Grant]> {
    this.readCount = 0
    for (const entry of new Map(this.#grants)) {
      this.readCount++
      yield entry
    }
  }

  onChanged(listener: Parameters<GrantTable["onChanged"]>[0]): () => void {
    this.listeners.add(listener)
    return () => void this.listeners.delete(listener)
  }

  grant(lease: number, ttlMs: number): void {
    const grant = { ttlMs, revision: lease }
    this.#grants.set(lease, grant)
    for (const listener of this.listeners) listener(lease, grant)
  }

  end(lease: number): void {
    this.#grants.delete(lease)
    for (const listener of this.listeners) listener(lease)
  }
}

type Propose = (lease: number, leases: Leases) => Effect.Effect<void, ProposeError>

/** Applies a revocation after 10 ms. */
const commit: Propose = (lease, leases) => Effect.andThen(Effect.sleep(10), Effect.sync(() => leases.end(lease)))

const start = Effect.fnUntraced(function*(propose: Propose = commit) {
  const clock = yield* Clock.Clock
  const now = () => Number(clock.monotonicTimeNanosUnsafe()) / 1e6
  const leases = new Leases()
  const revoked: Array<readonly [lease: number, atMs: number]> = []
  const keeper = LeaseKeeper.make(leases, (lease) => Uint8Array.of(lease >> 8, lease))
  const startMs = now()
  /** The time that the process has been paused. */
  const paused = { ms: 0 }
  const leader = {
    now: () => now() - startMs + paused.ms,
    clockDriftPercentMax: 10,
    propose: ([high = 0, low = 0]: Uint8Array) => {
      const lease = high * 256 + low
      revoked.push([lease, now() - startMs])
      return Effect.as(propose(lease, leases), new Uint8Array())
    }
  }
  const keepAlive = (lease: number, arrivedMs = leader.now(), isConfirmed = true) => {
    const answer = keeper.keepAlive([lease], { arrivedMs, isConfirmed })
    return answer._tag === "NotLeading" ? answer._tag : answer.leases[0]?.ttlMs
  }
  const lead = Effect.forkChild(keeper.whileLeading(leader), { startImmediately: true })
  return { keeper, leases, revoked, keepAlive, lead, paused }
})

describe("a lease", () => {
  it.effect("ends one time to live after the arrival of its last keep-alive", () =>
    Effect.gen(function*() {
      const { keepAlive, keeper, lead, leases, revoked } = yield* start()
      yield* lead
      leases.grant(1, 5000)
      leases.grant(2, 5000)
      yield* TestClock.adjust(4000)
      assert.strictEqual(keepAlive(2, 3900), 5000)
      assert.deepStrictEqual(
        [keeper.remainingMs(1), keeper.remainingMs(2), keeper.remainingMs(3)],
        [1000, 4900, undefined]
      )
      // An answer that was delayed does not shorten the time.
      assert.strictEqual(keepAlive(2, 100), 5000)
      yield* TestClock.adjust(20_000)
      assert.deepStrictEqual(revoked, [[1, 5000], [2, 8900]])
      assert.strictEqual(keepAlive(1), 0)
      assert.strictEqual(leases.size, 0)
    }))

  it.effect("can't be renewed once its end is proposed, which is repeated until it is applied", () =>
    Effect.gen(function*() {
      let isOverloaded = true
      const { keepAlive, lead, leases, revoked } = yield* start((lease, leases) =>
        isOverloaded ? Effect.fail(new Overloaded()) : commit(lease, leases)
      )
      yield* lead
      leases.grant(1, 1000)
      yield* TestClock.adjust(1100)
      leases.grant(2, 5000)
      assert.deepStrictEqual([keepAlive(1), keepAlive(2)], ["NotLeading", 5000])
      leases.end(2)
      isOverloaded = false
      yield* TestClock.adjust(1000)
      assert.strictEqual(keepAlive(1), 0)
      assert.deepStrictEqual(revoked, [[1, 1000], [1, 1200]])
      assert.strictEqual(leases.size, 0)
    }))

  it.effect("can be renewed for a moment after a pause of the leader, which could not read keep-alives", () =>
    Effect.gen(function*() {
      const { keepAlive, lead, leases, paused, revoked } = yield* start()
      yield* lead
      leases.grant(1, 1000)
      leases.grant(2, 1000)
      paused.ms = 5000
      yield* TestClock.adjust(1200)
      assert.strictEqual(keepAlive(1), 1000)
      yield* TestClock.adjust(600)
      assert.deepStrictEqual(revoked.map(([lease]) => lease), [2])
    }))

  it.effect("gets that moment too if the end of another lease was under way during the pause", () =>
    Effect.gen(function*() {
      const { keepAlive, lead, leases, paused, revoked } = yield* start()
      yield* lead
      leases.grant(1, 100)
      leases.grant(2, 1000)
      leases.grant(3, 1000)
      yield* TestClock.adjust(105)
      paused.ms = 5000
      yield* TestClock.adjust(100)
      assert.strictEqual(keepAlive(2), 1000)
      yield* TestClock.adjust(2000)
      assert.deepStrictEqual(revoked.map(([lease]) => lease), [1, 3, 2])
    }))

  it.effect("gets that moment too if the leader had no room for further revocations", () =>
    Effect.gen(function*() {
      const slow: Propose = (lease, leases) => Effect.delay(commit(lease, leases), 20)
      const { keepAlive, lead, leases, paused, revoked } = yield* start(slow)
      yield* lead
      for (let lease = 1; lease <= 20; lease++) leases.grant(lease, 100)
      leases.grant(21, 1000)
      yield* TestClock.adjust(105)
      paused.ms = 5000
      yield* TestClock.adjust(100)
      assert.strictEqual(keepAlive(21), 1000)
      yield* TestClock.adjust(600)
      assert.strictEqual(revoked.length, 20)
    }))

  it.effect("is only renewed by a leader that a majority has confirmed, and gets its full time from the next leader", () =>
    Effect.gen(function*() {
      const { keepAlive, keeper, lead, leases, revoked } = yield* start()
      leases.grant(1, 3000)
      assert.strictEqual(keepAlive(1), "NotLeading")
      const first = yield* lead
      assert.strictEqual(keepAlive(1, 0, false), "NotLeading")
      assert.strictEqual(keeper.keepAlive([1], undefined)._tag, "NotLeading")
      yield* TestClock.adjust(2000)
      yield* Fiber.interrupt(first)
      assert.strictEqual(leases.listeners.size, 0)
      yield* TestClock.adjust(2000)
      assert.strictEqual(keepAlive(1), "NotLeading")
      yield* lead
      assert.strictEqual(keeper.remainingMs(1), 3000)
      yield* TestClock.adjust(5000)
      assert.deepStrictEqual(revoked, [[1, 7000]])
    }))
})

it.effect("leases that end together are revoked in small portions, so that other commands are not held up", () =>
  Effect.gen(function*() {
    let inFlight = 0
    let most = 0
    const { lead, leases } = yield* start((lease, leases) =>
      Effect.suspend(() => {
        most = Math.max(most, ++inFlight)
        return Effect.andThen(commit(lease, leases), Effect.sync(() => inFlight--))
      })
    )
    yield* lead
    for (let lease = 1; lease <= 1000; lease++) leases.grant(lease, 1000)
    yield* TestClock.adjust(1000 + 10 * 1000 / 16 + 20)
    assert.deepStrictEqual([leases.size, most], [0, 16])
  }))

it.effect("a lease that is granted again while the end of the former one is under way keeps its time", () =>
  Effect.gen(function*() {
    const clock = yield* Clock.Clock
    const { execute, local, machine, run } = make()
    const proposed: Array<number> = []
    const leader = {
      now: () => Number(clock.monotonicTimeNanosUnsafe()) / 1e6,
      clockDriftPercentMax: 10,
      propose: (command: Uint8Array) =>
        Effect.suspend(() => {
          proposed.push(leader.now())
          return Effect.as(Effect.delay(execute(codecs.command.decode(command)), 10), new Uint8Array())
        })
    }
    yield* Effect.forkChild(machine.whileLeading?.(leader) ?? Effect.void, { startImmediately: true })
    const startMs = leader.now()
    yield* execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
    yield* TestClock.adjust(1005)
    yield* execute({ _tag: "RevokeLease", lease: 7 })
    yield* execute({ _tag: "GrantLease", ttlMs: 1000, lease: 7 })
    yield* run(put("a", "1", { lease: 7 }))
    yield* TestClock.adjust(900)
    assert.strictEqual(local.leases.size, 1)
    assert.strictEqual(local.state.keys.size, 1)
    yield* TestClock.adjust(200)
    assert.strictEqual(local.leases.size, 0)
    assert.deepStrictEqual(proposed.map((ms) => ms - startMs), [1000, 2005])
  }))

/** More than a new leader reads in one slice. */
const many = 5000

/** Lets a new leader read all leases, before the clock goes on. */
const readAll = Effect.repeat(Effect.yieldNow, { times: 100 })

describe("a new leader, which reads the leases in slices,", () => {
  const startWithMany = Effect.fnUntraced(function*() {
    const started = yield* start()
    for (let lease = 1; lease < many; lease++) started.leases.grant(lease, 100_000)
    started.leases.grant(many, 1000)
    yield* TestClock.adjust(700)
    yield* started.lead
    return started
  })

  it.effect("has read only some of them when it first lets other work run", () =>
    Effect.gen(function*() {
      const { leases } = yield* startWithMany()
      assert.isBelow(leases.readCount, many / 2)
      yield* readAll
      assert.strictEqual(leases.readCount, many)
    }))

  it.effect("renews one that it has not read yet, and counts its time from the keep-alive", () =>
    Effect.gen(function*() {
      const { keepAlive, keeper, leases, revoked } = yield* startWithMany()
      assert.isBelow(leases.readCount, many)
      assert.strictEqual(keeper.remainingMs(many), 1000)
      assert.strictEqual(keepAlive(many, 800), 1000)
      assert.strictEqual(keepAlive(many + 1), 0)
      yield* readAll
      yield* TestClock.adjust(10_000)
      assert.deepStrictEqual(revoked, [[many, 1800]])
    }))

  it.effect("keeps what happens to the others meanwhile", () =>
    Effect.gen(function*() {
      const { keepAlive, keeper, leases, revoked } = yield* startWithMany()
      leases.end(many)
      leases.end(many - 1)
      leases.grant(many - 1, 5000)
      assert.deepStrictEqual([keepAlive(many), keepAlive(many - 1)], [0, 5000])
      yield* TestClock.adjust(100)
      assert.deepStrictEqual([keepAlive(many), keeper.remainingMs(many - 1)], [0, 4900])
      yield* TestClock.adjust(10_000)
      assert.deepStrictEqual(revoked, [[many - 1, 5700]])
    }))

  it.effect("does not renew one that it is ending already", () =>
    Effect.gen(function*() {
      const { keepAlive, lead, leases, revoked } = yield* start(() => Effect.never)
      // Over at once, but not 0, which is also the answer for a lease that has ended.
      leases.grant(1, -1)
      for (let lease = 2; lease <= many; lease++) leases.grant(lease, 1000)
      yield* lead
      for (let i = 0; i < 10 && revoked.length === 0; i++) yield* Effect.yieldNow
      assert.deepStrictEqual(revoked.map(([lease]) => lease), [1])
      assert.isBelow(leases.readCount, many)
      assert.strictEqual(keepAlive(1), "NotLeading")
    }))
})
