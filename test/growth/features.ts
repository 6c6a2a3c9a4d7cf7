/** Uses of all features of a program. Each leaves as much data as it has found. */
import { Buffer } from "node:buffer"
import { connect as connectHttp2 } from "node:http2"
import { connect, type TitanClient, Txn } from "../../src/promise.ts"
import * as Messages from "../../src/server/etcd/Messages.ts"
import * as Protobuf from "../../src/server/etcd/Protobuf.ts"
import * as GrpcMessages from "../../src/server/etcd/protocol/GrpcMessages.ts"

/** Names of keys, locks and groups contain the round, so that a forgotten one shows. */
export type Use = (round: number) => Promise<unknown>

const drain = async (items: AsyncIterable<unknown>): Promise<void> => {
  for await (const _ of items);
}

/** Waits for the first change, which `write` causes, and ends the watch. */
const watchOnce = async (changes: AsyncIterable<unknown>, write: () => Promise<unknown>): Promise<void> => {
  await write()
  const iterator = changes[Symbol.asyncIterator]()
  await iterator.next()
  await iterator.return?.()
}

/** Tries three times, because requests time out on a busy machine. */
export const retried = <A>(attempt: () => Promise<A>): Promise<A> => attempt().catch(attempt).catch(attempt)

export const request = async (url: string, method = "GET", body?: unknown): Promise<string> => {
  const content = body === undefined
    ? {}
    : { headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
  const response = await fetch(url, { method, ...content })
  const text = await response.text()
  if (!response.ok) throw new Error(`${method} ${url}: ${text}`)
  return text
}

const store = (titan: TitanClient, name: string): ReadonlyArray<Use> => {
  void drain(titan.watch("state/"))
  return [
    (round) => titan.put(`state/${name}`, `${round}`),
    () => titan.get(`state/${name}`),
    () => titan.range("state/"),
    async (round) => {
      const key = `state/${name}/${round}`
      const lease = await titan.leases.grant({ ttl: "1min" })
      await watchOnce(titan.watch(key), () => titan.txn(Txn.if(Txn.isMissing(key)).then(Txn.put(key, "", { lease }))))
      await titan.leases.keepAlive(lease)
      await titan.leases.revoke(lease)
    },
    (round) => titan.machine("latest").propose(round),
    () => titan.machine("latest").read(null)
  ]
}

const coordination = (titan: TitanClient, name: string): ReadonlyArray<Use> => {
  const cache = titan.cache(name, { lookup: (key: string) => key, timeToLive: "2s" })
  const limit = titan.rateLimit(name, { limit: 2, window: "2s" })
  const breaker = titan.circuitBreaker(name, { failures: 5 })
  void titan.cron.run("tick", "* * * * * *", () => {})
  void drain(titan.leaders("chief"))
  return [
    () => titan.lock("shared", () => titan.nextId("ids")),
    (round) => titan.readLock(`${name} ${round}`, () => {}),
    () => titan.elect("chief", () => {}),
    () => titan.semaphore("permits", 2, () => {}),
    () => Promise.all([titan.barrier(name, 2), titan.barrier(name, 2)]),
    (round) => cache.get(`${round % 20}`),
    (round) => cache.invalidate(`${round % 7}`),
    (round) => limit.consume(`${round % 20}`),
    () => breaker.execute(async () => {})
  ]
}

const jobs = (titan: TitanClient, name: string): ReadonlyArray<Use> => {
  const queue = titan.queue<string>("jobs")
  void drain(queue.events())
  void queue.workflow(async (payload, job) => {
    await job.log(payload)
    if (payload === "fails" && job.attempt === 1) throw new Error("the first attempt fails")
    if (payload === "steps") await job.sleep("nap", await job.step("plan", () => 10))
  }, { concurrency: 4 })
  return [
    (round) => queue.run("fails", { backoff: 10, keep: "10s", group: `${name} ${round}` }),
    () => queue.add("steps", { delay: 10, children: [{ payload: "child" }] }),
    () => queue.counts()
  ]
}

const database = (titan: TitanClient, name: string): ReadonlyArray<Use> => {
  const shop = titan.database("shop")
  const write = "replace into state values (?, ?)"
  void drain(shop.watch("state"))
  return [
    (round) => watchOnce(shop.watch("state"), () => shop.run(write, [name, round])),
    () => shop.all("select * from state"),
    (round) =>
      shop.transaction(async (tx) => {
        await tx.run(write, [name, -round])
        await tx.add(titan.queue("jobs"), "row")
      })
  ]
}

/** Starts the watches and workers of a client, and returns its requests. */
export const ofClient = (titan: TitanClient, name: string): ReadonlyArray<Use> =>
  [store, coordination, jobs, database].flatMap((feature) => feature(titan, name))

const etcd = (url: string): ReadonlyArray<Use> => {
  const connection = connectHttp2(url)
  const key = Buffer.from("state/etcd")
  const call = (path: string, message: Uint8Array) => {
    const headers = { ":method": "POST", ":path": `/etcdserverpb.${path}`, "content-type": "application/grpc" }
    const stream = connection.request(headers)
    stream.write(GrpcMessages.encode(message))
    return stream
  }
  const watch = Protobuf.encode(Messages.WatchRequest, { requestUnion: { case: "createRequest", value: { key } } })
  const answered = async (responses: AsyncIterable<unknown>): Promise<void> => {
    for await (const _ of responses) return
    throw new Error("the etcd port has refused a call")
  }
  void drain(call("Watch/Watch", watch))
  return [
    () => answered(call("KV/Put", Protobuf.encode(Messages.PutRequest, { key, value: key })).end()),
    () => answered(call("Watch/Watch", watch)),
    () => request(`${url}/v3/kv/range`, "POST", { key: key.toString("base64") })
  ]
}

/** Returns requests in the other protocols of a server, and of short-lived clients. */
export const ofServer = (url: string, etcdUrl: string): ReadonlyArray<Use> => [
  ...etcd(etcdUrl),
  (round) => request(`${url}/v1/kv/state%2Fhttp`, "PUT", round),
  async () => (await fetch(`${url}/v1/watch?key=state/http`)).body?.cancel(),
  () => request(`${url}/metrics`),
  () => request(`${url}/v1/status`),
  () =>
    request(`${url}/v1/sql/shop/v2/pipeline`, "POST", {
      requests: [{ type: "execute", stmt: { sql: "select * from state" } }, { type: "close" }]
    }),
  async (round) => {
    const client = connect({ endpoints: [url], deadlineMs: 60_000 })
    await client.database("shop").run("replace into state values ('visitor', ?)", [round])
    await client.close()
  }
]
