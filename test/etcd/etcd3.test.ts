/**
 * Uses the npm package `etcd3` with Titan.
 *
 * @module-tag long/etcd
 */
import { assert, layer } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Etcd3, EtcdLockFailedError } from "etcd3"
import { once } from "node:events"
import { Clusters, layer as clusters, present } from "./Clusters.ts"
import { healthy, type Member } from "./EtcdCluster.ts"

/** Connects to all servers of a cluster, until the scope closes. */
const connect = Effect.fnUntraced(function*(name: (typeof present)[number]) {
  const members = yield* (yield* Clusters)[name]
  return yield* Effect.acquireRelease(
    Effect.sync(() => new Etcd3({ hosts: members.map(({ endpoint }) => endpoint) })),
    (client) => Effect.sync(() => client.close())
  )
})

const withClient = <A>(name: (typeof present)[number], use: (client: Etcd3) => Promise<A>) =>
  Effect.flatMap(connect(name), (client) => Effect.promise(() => use(client)))

/**
 * Creates a key through the members that run. A new client has no memory of failed connections, and
 * the condition keeps its retries from writing twice.
 */
const create = Effect.fnUntraced(function*(members: ReadonlyArray<Member>, key: string) {
  yield* healthy(members)
  const hosts = members.map(({ endpoint }) => endpoint)
  const client = new Etcd3({ hosts, grpcOptions: { "grpc.use_local_subchannel_pool": 1 } })
  yield* Effect.promise(() =>
    client.if(key, "Create", "==", 0).then(client.put(key).value("")).commit().finally(() => client.close())
  )
})

layer(clusters, { timeout: "1 minute", excludeTestServices: true })((it) => {
  for (const name of present) {
    it.effect(`etcd3 reads and writes keys on ${name}`, () =>
      withClient(name, async (client) => {
        await client.put("keys/a").value("1")
        await client.put("keys/b").value(2)
        await client.put("keys/c").value(Buffer.from([0, 255]))
        assert.strictEqual(await client.get("keys/a").string(), "1")
        assert.strictEqual(await client.get("keys/b").number(), 2)
        assert.deepStrictEqual(await client.get("keys/c").buffer(), Buffer.from([0, 255]))
        assert.isNull(await client.get("keys/d"))
        const all = client.getAll().prefix("keys/")
        assert.deepStrictEqual(await all.keys(), ["keys/a", "keys/b", "keys/c"])
        assert.strictEqual(await all.count(), 3)
        assert.deepStrictEqual(await client.getAll().prefix("keys/").sort("Key", "Descend").limit(1).keys(), ["keys/c"])
        const before = await client.put("keys/a").value("3").getPrevious()
        assert.strictEqual(before.value.toString(), "1")
        const old = client.get("keys/a").revision(before.mod_revision)
        assert.strictEqual(await old.string(), "1")
        assert.strictEqual((await client.delete().prefix("keys/")).deleted, "3")
      }))

    it.effect(`etcd3 runs transactions on ${name}`, () =>
      withClient(name, async (client) => {
        const claim = (owner: string) =>
          client.if("txn/owner", "Create", "==", 0)
            .then(client.put("txn/owner").value(owner))
            .else(client.get("txn/owner"))
            .commit()
        assert.isTrue((await claim("ada")).succeeded)
        const second = await claim("bob")
        assert.isFalse(second.succeeded)
        assert.strictEqual(second.responses[0]?.response_range?.kvs[0]?.value.toString(), "ada")
      }))

    it.effect(`etcd3 counts without lost updates on ${name}`, () =>
      withClient(name, async (client) => {
        await client.put("stm/counter").value(0)
        const increment = () =>
          client.stm({ retries: 50 }).transact(async (tx) => {
            await tx.put("stm/counter").value(Number(await tx.get("stm/counter").string()) + 1)
          })
        await Promise.all(Array.from({ length: 8 }, increment))
        assert.strictEqual(await client.get("stm/counter").number(), 8)
      }))

    it.effect(`etcd3 keeps leases alive on ${name}`, () =>
      withClient(name, async (client) => {
        const lease = client.lease(3)
        await lease.put("leases/kept").value("here")
        const deleted = await client.watch().key("leases/kept").create()
        for (let i = 0; i < 4; i++) await once(lease, "keepaliveSucceeded")
        assert.strictEqual(await client.get("leases/kept").string(), "here")
        // After its release, the lease expires by itself.
        lease.release()
        await once(deleted, "delete")
        assert.isNull(await client.get("leases/kept"))
        const revoked = client.lease(300)
        await revoked.put("leases/revoked").value("here")
        await revoked.revoke()
        assert.isNull(await client.get("leases/revoked"))
      }))

    it.effect(`etcd3 takes locks on ${name}`, () =>
      withClient(name, async (client) => {
        const first = await client.lock("locks/job").acquire()
        const refused = await client.lock("locks/job").acquire().catch((error: unknown) => error)
        assert.instanceOf(refused, EtcdLockFailedError)
        await first.release()
        assert.strictEqual(await client.lock("locks/job").do(() => "done"), "done")
      }))

    it.effect(`etcd3 elects leaders on ${name}`, () =>
      withClient(name, async (client) => {
        const election = client.election("boss", 10)
        const ada = election.campaign("ada")
        await ada.wait()
        const observer = await election.observe()
        assert.strictEqual(observer.leader(), "ada")
        const bob = election.campaign("bob")
        await bob.getCampaignKey()
        // Both may happen before the answer to the resignation.
        const news = Promise.all([once(observer, "change"), bob.wait()])
        await ada.resign()
        await news
        assert.strictEqual(await election.leader(), "bob")
        await observer.cancel()
        await bob.resign()
      }))

    it.effect(`a watch of etcd3 survives restarts of all servers on ${name}`, () =>
      Effect.gen(function*() {
        const members = yield* (yield* Clusters)[name]
        const client = yield* connect(name)
        const watcher = yield* Effect.promise(() => client.watch().prefix("watched/").create())
        const seen: Array<string> = []
        watcher.on("put", (kv) => void seen.push(kv.key.toString()))
        // A resumed watch of etcd3 moves on to the server's revision before it has the missed
        // events. It loses them if that server dies, so each event must precede the next kill.
        const deliver = Effect.fnUntraced(function*(through: ReadonlyArray<Member>, key: string) {
          yield* create(through, key)
          yield* Effect.promise(async () => {
            while (!seen.includes(key)) await once(watcher, "put")
          })
        })
        for (const [i, member] of members.entries()) {
          yield* member.kill
          yield* deliver(members.filter((other) => other !== member), `watched/${i}`)
          yield* member.start
          yield* healthy(members)
        }
        yield* deliver(members, "watched/last")
        assert.deepStrictEqual(seen, ["watched/0", "watched/1", "watched/2", "watched/last"])
      }))
  }
})
