/** Quotas on a cluster in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as Store from "../../../../src/features/KeyValueStore.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { queues } from "../../../../src/features/queue/server/QueueExtension.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { codecs, scopedRequest } from "../../../../src/layers/kv/full-path/Messages.ts"
import * as Client from "../../../../src/layers/kv/KeyValueClient.ts"
import { leasesMax, Quotas } from "../../../../src/layers/kv/machine/Quotas.ts"
import { permit } from "../../../../src/layers/kv/rights/Decision.ts"
import { State } from "../../../../src/layers/kv/store/State.ts"
import * as GuardedNode from "../../../../src/layers/teams/GuardedNode.ts"
import { DiskFull, Forbidden, Overloaded } from "../../../../src/services/errors/RaftErrors.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { inBackground } from "../../../features/queue/QueueProcesses.ts"

const run = TestCluster.whileTimePasses
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

/** With a key such as `shop/a`, a value that takes so many bytes of a quota. */
const taking = (size: number): Uint8Array => new Uint8Array(size - 126)

const start = Effect.fnUntraced(function*(...quotas: ReadonlyArray<string>) {
  const stateMachine = Store.layerWithLimits({ quotas })
  const cluster = yield* TestCluster.make({ size: 3, seed: 1, stateMachine, settings: { logTailEntriesMax: 0 } })
  const store = Client.make(cluster.client)
  yield* TestClock.adjust("2 seconds")
  const leader = cluster.node((yield* cluster.leader) ?? "nobody")
  const limitOf = (node = leader) =>
    Effect.map(node.status, ({ limits }) => limits?.find(({ name }) => name.startsWith("quota:")))
  const queue = (name: string) => Effect.provideService(JobQueue.make({ name }), Client.KeyValueClient, store)
  return { cluster, leader, limitOf, queue, store }
})

const assertFull = <A, E>(quota: string, write: Effect.Effect<A, E>) =>
  Effect.map(run(Effect.flip(write)), (error) => {
    assert.deepInclude<unknown>(error, { _tag: "DiskFull", isStoreFull: true, quota, outcome: "not-applied" })
  })

const putting = (key: string, size: number) => ({ _tag: "Put", key: bytes(key), value: taking(size) } as const)
const put = (key: string, size: number) => codecs.command.encode({ _tag: "Write", operation: putting(key, size) })

describe("a full part", () => {
  it.effect("refuses only writes that make it larger", () =>
    Effect.gen(function*() {
      const { limitOf, store } = yield* start("shop/=2000")
      yield* run(Effect.all([store.put("shop/a", taking(1000)), store.put("shop/b", taking(1000))]))
      yield* assertFull("shop/", store.put("shop/c", ""))
      yield* assertFull("shop/", store.put("shop/a", taking(1001)))
      yield* assertFull("shop/", store.txn(Txn.if(Txn.exists("x")).then().else(Txn.put("shop/c", ""))))
      const twice = [Txn.delete("shop/a"), Txn.delete("shop/a"), Txn.put("shop/c", taking(2000))]
      yield* assertFull("shop/", store.txn(Txn.all(...twice)))
      const perhaps = Txn.if(Txn.exists("x")).then(Txn.delete("shop/a"))
      yield* assertFull("shop/", store.txn(Txn.all(perhaps, Txn.put("shop/c", ""))))
      assert.deepStrictEqual(yield* limitOf(), { name: "quota:shop/-bytes", used: 2000, max: 2000, isReached: true })

      yield* run(store.put("blog/a", taking(5000)))
      const lease = yield* run(store.leases.grant({ ttl: "1 minute" }))
      yield* run(store.txn(Txn.all(Txn.put("shop/a", taking(1000), { lease: lease.id }))))
      yield* run(store.txn(Txn.all(Txn.delete("shop/b"), Txn.put("shop/c", taking(1000)))))
      yield* run(store.leases.revoke(lease.id))
      assert.deepStrictEqual(yield* limitOf(), { name: "quota:shop/-bytes", used: 1000, max: 2000 })
      yield* run(store.put("shop/d", taking(1000)))
    }))

  it.effect("takes no jobs or flows, and a new worker empties it", () =>
    Effect.gen(function*() {
      const { limitOf, queue } = yield* start("queue:emails=3000")
      const emails = yield* queue("emails")
      const others = yield* queue("emails2")
      yield* assertFull("queue:emails", Effect.forever(emails.add("x".repeat(20))))
      yield* assertFull("queue:emails", others.add("a", { children: [{ payload: "b", queue: "emails" }] }))
      assert.isAbove((yield* limitOf())?.used ?? 0, 2600)
      yield* run(others.add("x".repeat(5000)))
      yield* inBackground(emails.work(() => Effect.void, { limit: { jobs: 100, per: "1 second" } }))
      yield* TestClock.adjust("3 seconds")
      assert.deepInclude(yield* run(emails.counts), { waiting: 0, running: 0, failed: 0 })
      yield* run(emails.add("more"))
    }))

  it.effect("is not reported as full because one write was too large", () =>
    Effect.gen(function*() {
      const { limitOf, store } = yield* start("shop/=2000")
      yield* assertFull("shop/", store.put("shop/a", taking(2001)))
      assert.deepStrictEqual(yield* limitOf(), { name: "quota:shop/-bytes", used: 0, max: 2000 })
    }))
})

describe("a quota", () => {
  it.effect("holds in a burst of writes", () =>
    Effect.gen(function*() {
      const { leader, limitOf, store } = yield* start("shop/=5000")
      const writes = Array.from("abcdefghijklmnopqrst", (key) => Effect.exit(store.put(`shop/${key}`, taking(1000))))
      const ends = yield* run(Effect.all(writes, { concurrency: "unbounded" }))
      const full = Exit.fail(new DiskFull({ isStoreFull: true, quota: "shop/" }))
      assert.deepStrictEqual<unknown>(ends.filter(Exit.isFailure), Array.from({ length: 15 }, () => full))
      assert.strictEqual((yield* limitOf())?.used, 5000)
      const { refused } = (yield* leader.measures).counts
      assert.strictEqual(refused.Overloaded, 0)
      assert.isAbove(refused.QuotaFull, 15)
    }))

  it.effect("keeps the room of a write whose caller has left", () =>
    Effect.gen(function*() {
      const { leader, limitOf } = yield* start("shop/=1000")
      yield* Fiber.interrupt(yield* Effect.forkChild(leader.propose(put("shop/a", 1000)), { startImmediately: true }))
      assert.instanceOf(yield* run(Effect.flip(leader.propose(put("shop/b", 1000)))), Overloaded)
      yield* TestClock.adjust("1 second")
      assert.strictEqual((yield* limitOf())?.used, 1000)
    }))

  it.effect("keeps the room of a write that waits in the log for longer than its request may", () =>
    Effect.gen(function*() {
      const { cluster, leader, limitOf } = yield* start("shop/=1000")
      const { id } = yield* leader.status
      const followers = [...cluster.disks].flatMap(([other, disk]) => other === id ? [] : [disk])
      for (const disk of followers) disk.syncDelayMs = 12_000
      const ends = yield* run(Effect.forEach("abc", (key) => Effect.flip(leader.propose(put(`shop/${key}`, 1000)))))
      for (const disk of followers) disk.syncDelayMs = 0
      yield* TestClock.adjust("12 seconds")
      assert.strictEqual((yield* limitOf())?.used, 1000)
      assert.deepStrictEqual(ends.map(({ _tag }) => _tag), ["OutcomeUnknown", "Overloaded", "Overloaded"])
      yield* run(Client.make(cluster.client).delete("shop/a"))
      yield* run(leader.propose(put("shop/b", 1000)))
    }))

  it.effect("gives the room of a deleted key to only one of several transactions", () =>
    Effect.gen(function*() {
      const { limitOf, store } = yield* start("shop/=1000")
      yield* run(store.put("shop/a", taking(1000)))
      const move = (to: string) => store.txn(Txn.all(Txn.delete("shop/a"), Txn.put(`shop/${to}`, taking(1000))))
      const ends = yield* run(Effect.all(Array.from("bcd", (to) => Effect.exit(move(to))), { concurrency: 3 }))
      assert.strictEqual(ends.filter(Exit.isSuccess).length, 1)
      assert.strictEqual((yield* limitOf())?.used, 1000)
    }))

  it.effect("counts the keys of a snapshot", () =>
    Effect.gen(function*() {
      const { cluster, leader, limitOf, store } = yield* start("shop/=2000")
      yield* run(Effect.all([store.put("shop/a", taking(900)), store.put("shop/a", taking(700)), store.put("b", "")]))
      const { id } = yield* leader.status
      yield* run(leader.takeSnapshot)
      yield* cluster.crash(id)
      yield* run(cluster.restart(id))
      assert.strictEqual((yield* limitOf(cluster.node(id)))?.used, 700)
    }))

  it.effect("holds for a limited token, which sees only the quotas of its parts", () =>
    Effect.gen(function*() {
      const { leader, store } = yield* start("blog/=1000", "shop/=1000", "shop/a/=500", "queue:shop=1000")
      const rights = [{ kind: "prefix", name: "shop/", isPrefix: true, role: "write" }] as const
      const node = GuardedNode.make(leader, () => ({ name: "shop", role: "write", rights }))
      yield* run(node.propose(codecs.command.encode({ _tag: "GrantLease", lease: 7, ttlMs: 60_000 })))
      const operation = { ...putting("shop/a", 1001), lease: 7 }
      yield* assertFull("shop/", node.propose(codecs.command.encode({ _tag: "Write", operation })))
      yield* run(store.put("blog/a", ""))
      const names = (yield* node.status).limits?.map(({ name }) => name).filter((name) => name.startsWith("quota:"))
      assert.deepStrictEqual(names, ["quota:shop/-bytes", "quota:shop/a/-bytes"])
      yield* Effect.flip(node.propose(codecs.command.encode({ _tag: "Write", operation: putting("blog/a", 200) })))
      assert.strictEqual((yield* leader.measures).counts.refused.Forbidden, 1)
    }))
})

it("a limited token has a limited number of leases", () => {
  const state = new State()
  const quotas = new Quotas([], queues)
  const request = codecs.command.encode({ _tag: "GrantLease", ttlMs: 1000 })
  const grant = (owner: string) =>
    quotas.reserve(state, scopedRequest.encode({ owner, prefixes: [], leases: [], request }))
  for (let id = 1; id < leasesMax; id++) state.grants.grant(id, { ttlMs: 1000, revision: id, owner: "shop" })
  const release = grant("shop")
  assert.instanceOf(grant("shop"), Overloaded)
  state.grants.grant(leasesMax, { ttlMs: 1000, revision: leasesMax, owner: "shop" })
  if (typeof release === "function") release()
  assert.include(String(grant("shop")), "revoke some")
  assert.isFunction(grant("blog"))
  state.grants.end(1)
  assert.isFunction(grant("shop"))
})

it("the marks of locks count as leases, because they belong to no part", () => {
  const state = new State()
  const quotas = new Quotas([], queues)
  const markOf = (n: number): string => `_titan/abandoned/1-a-${n}`
  const mark = (...numbers: ReadonlyArray<number>) => {
    const then = numbers.map((n) => ({ _tag: "Put", key: bytes(markOf(n)), value: bytes(""), lease: 1 } as const))
    const request = codecs.command.encode({ _tag: "Write", operation: { _tag: "Txn", compare: [], then, else: [] } })
    const permitted = permit(queues, "command", request, { name: "shop", rights: [] }, "write")
    return permitted instanceof Forbidden ? permitted : quotas.reserve(state, permitted)
  }
  state.grants.grant(1, { ttlMs: 1000, revision: 1, owner: "shop" })
  assert.instanceOf(mark(1, 2), Forbidden)
  for (let n = 2; n < leasesMax; n++) state.grants.attach(1, markOf(n))
  for (const key of [markOf(2), "shop/a"]) state.grants.attach(1, key)
  assert.isUndefined(mark(0))
  state.grants.attach(1, markOf(1))
  assert.instanceOf(mark(0), DiskFull)
  state.grants.detach(1, markOf(1))
  assert.isUndefined(mark(0))
  state.grants.end(1)
  assert.strictEqual(state.grants.countOf("shop"), 0)
})
