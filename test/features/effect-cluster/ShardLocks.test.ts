/**
 * The ownership of shards while runners are killed, paused and cut off. Judged by the locks in the
 * store, by the runners' own view, and by the singletons that really run.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as ShardId from "effect/cluster/ShardId"
import type * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Singleton from "effect/cluster/Singleton"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import { ShardLocks } from "../../../src/features/effect-cluster/ShardLocks.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { OutcomeUnknown } from "../../../src/services/errors/RaftErrors.ts"
import { Process } from "../../../src/testing/cluster/Process.ts"
import * as Draws from "../../../src/testing/Draws.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import * as Runners from "./runners.ts"

const { whileTimePasses } = TestCluster

const slow = { tags: "slow", timeout: 120_000 }

const shards = Array.from({ length: 300 }, (_, i) => ShardId.make("default", i + 1))

const config = {
  shardsPerGroup: shards.length,
  shardLockExpiration: "12 seconds",
  shardLockRefreshInterval: "4 seconds",
  refreshAssignmentsInterval: "500 millis"
} satisfies Partial<ShardingConfig.ShardingConfig["Service"]>

type Runner = Effect.Success<ReturnType<typeof Runners.start<never>>>

/** Runs singletons, and notes whenever one begins while it still runs elsewhere. */
class Fleet {
  readonly runners = new Map<number, Runner>()
  readonly running = new Map<string, Set<number>>()
  readonly violations: Array<string> = []

  readonly #work = (port: number) =>
    Layer.mergeAll(
      Layer.empty,
      ...Array.from({ length: 40 }, (_, i) => `task ${i}`).map((name) =>
        Singleton.make(
          name,
          Effect.acquireRelease(
            Effect.sync(() => {
              const others = this.running.get(name) ?? new Set()
              this.running.set(name, others.add(port))
              this.#check(name, "began")
            }),
            () => Effect.sync(() => this.running.get(name)?.delete(port))
          )
        )
      )
    )

  /** A process that is paused runs nothing. */
  #check(name: string, what: string): void {
    const active = [...this.running.get(name) ?? []].filter((port) =>
      this.runners.get(port)?.process.isPaused === false
    )
    if (active.length > 1) this.violations.push(`${name} ${what} on ${active.join(" and ")}`)
  }

  start(cluster: TestCluster.TestCluster, port: number) {
    return Effect.map(Runners.start(cluster, port, this.#work(port), config), (runner) => {
      this.runners.set(port, runner)
      return runner
    })
  }

  /** The runners that are not paused and believe that they own the shard. */
  owners(shard: ShardId.ShardId): ReadonlyArray<number> {
    return [...this.runners].flatMap(([port, { process, sharding }]) =>
      !process.isPaused && sharding.hasShardId(shard) ? [port] : []
    )
  }

  /** Lets time pass, and looks at all shards every 100 ms. */
  pass(ms: number) {
    return Effect.gen({ self: this }, function*() {
      for (let passed = 0; passed < ms; passed += 100) {
        yield* TestClock.adjust(100)
        for (const shard of shards) {
          const owners = this.owners(shard)
          if (owners.length > 1) this.violations.push(`shard ${shard} belongs to ${owners.join(" and ")}`)
        }
        for (const name of this.running.keys()) this.#check(name, "runs")
        assert.deepStrictEqual(this.violations, [])
      }
    })
  }

  /** Compares the locks in the store with what the runners believe. */
  agrees(store: KeyValueClient.Service) {
    return Effect.map(whileTimePasses(store.range("_titan/cluster/default/locks/")), ({ items }) => {
      const locks = items.map(({ value }) => Number(new TextDecoder().decode(value).split(":")[1])).toSorted()
      assert.deepStrictEqual(shards.flatMap((shard) => this.owners(shard)).toSorted(), locks)
    })
  }

  get owned(): number {
    return shards.filter((shard) => this.owners(shard).length === 1).length
  }
}

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("1 second")
  const fleet = new Fleet()
  for (const port of [1, 2, 3]) yield* whileTimePasses(fleet.start(cluster, port))
  yield* fleet.pass(8000)
  assert.strictEqual(fleet.owned, shards.length)
  return { cluster, fleet, store: KeyValueClient.make(cluster.client) }
})

describe("shard locks", () => {
  it.effect("pass to other runners within their time to live after a runner is killed", () =>
    Effect.gen(function*() {
      const { fleet } = yield* started
      fleet.runners.get(2)?.kill()
      yield* fleet.pass(12_000)
      assert.strictEqual(fleet.owned, shards.length)
    }), slow)

  it.effect(
    "never have two owners, whatever happens to the runners",
    () =>
      Effect.forEach([1, 2], (seed) =>
        Effect.gen(function*() {
          const { cluster, fleet, store } = yield* started
          const draws = new Draws.Draws(seed)
          let next = 4
          for (let round = 0; round < 8; round++) {
            const [port, runner] = draws.pick([...fleet.runners])
            const forMs = draws.between(5, 250) * 100
            const fault = draws.pick(["pause", "cut", "kill", "stop", "clock", "store"] as const)
            if (fault === "pause") runner.process.pause()
            if (fault === "cut") runner.cut()
            if (fault === "kill") runner.kill()
            if (fault === "stop") yield* whileTimePasses(runner.stop)
            if (fault === "clock") runner.process.setClockRate(draws.pick([0.97, 1.03]))
            if (fault === "store") yield* cluster.crash("n1")
            yield* fleet.pass(forMs)
            if (fault === "store") yield* cluster.restart("n1")
            if (fault === "pause") runner.process.resume()
            runner.heal()
            if (fault === "kill" || fault === "stop") {
              fleet.runners.delete(port)
              yield* whileTimePasses(fleet.start(cluster, next++))
            }
            yield* fleet.pass(draws.between(1, 100) * 100)
          }
          yield* fleet.pass(40_000)
          assert.strictEqual(fleet.owned, shards.length)
          yield* fleet.agrees(store)
        }).pipe(Effect.scoped), { discard: true }),
    { ...slow, tags: "long/seeds" }
  )
})

describe("the lock of a shard", () => {
  it.effect("is kept when somebody sets the clock of its machine", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* TestClock.adjust("1 second")
      const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: yield* Clock.Clock })
      const store = KeyValueClient.make(cluster.client)
      const locks = new ShardLocks(store, new ClusterKeys("default"), yield* Scope.make())
      const run = <A, E>(effect: Effect.Effect<A, E>) =>
        whileTimePasses(Effect.provideService(effect, Clock.Clock, process.clock))
      yield* run(locks.acquire("a", ["default:1", "default:2"]))
      process.setWallClock(3_600_000)
      // `Sharding` has not noticed yet that it has got the second shard.
      yield* run(locks.refresh("a", ["default:1"]))
      const { count } = yield* whileTimePasses(store.range("_titan/cluster/default/locks/"))
      assert.strictEqual(count, 2)
    }))

  it.effect("is released if the runner got no answer, and has not asked for it again", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* TestClock.adjust("1 second")
      let loses = false
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) =>
          Effect.filterOrFail(cluster.client.propose(command), () => !loses, () => new OutcomeUnknown())
      })
      const locks = new ShardLocks(store, new ClusterKeys("default"), yield* Scope.make())
      assert.deepStrictEqual(yield* whileTimePasses(locks.acquire("a", ["default:1"])), ["default:1"])
      loses = true
      yield* whileTimePasses(Effect.exit(locks.acquire("a", ["default:2"])))
      loses = false
      for (let i = 0; i < 30; i++) {
        yield* TestClock.adjust("4 seconds")
        yield* whileTimePasses(locks.refresh("a", ["default:1"]))
      }
      const { items } = yield* whileTimePasses(store.range("_titan/cluster/default/locks/"))
      assert.deepStrictEqual(items.map(({ key }) => key), ["_titan/cluster/default/locks/default:1/"])
    }))
})
