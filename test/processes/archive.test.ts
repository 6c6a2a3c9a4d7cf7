/**
 * Kills leaders and the S3 server under load, deletes all data directories, and restores the
 * cluster from its archive.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import { rmSync } from "node:fs"
import type { Archiving } from "../../src/services/status/NodeStatus.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import * as LocalCluster from "./LocalCluster.ts"
import * as SeaweedFs from "./SeaweedFs.ts"
import { caughtUp, temporaryDirectory } from "./withCluster.ts"

const location = `s3://${SeaweedFs.bucket}/Zoë's shop`

const patiently = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.retry(effect, { schedule: Schedule.spaced(100), times: 1200 })

const send = <A>(url: string, method = "GET", body: string | null = null): Effect.Effect<A, LocalCluster.NotReady> =>
  Effect.tryPromise({
    try: async (): Promise<A> => {
      const headers = { "content-type": "application/json" }
      const response = await fetch(url, { method, headers, body, signal: AbortSignal.timeout(20_000) })
      const text = await response.text()
      if (!response.ok) throw new Error(text)
      return JSON.parse(text)
    },
    catch: (cause) => new LocalCluster.NotReady({ message: `${url}: ${String(cause)}` })
  })

interface Written {
  readonly revision: number
}

const sql = (url: string, text: string, ...values: ReadonlyArray<string>) =>
  send<Written & { readonly rows: ReadonlyArray<readonly [string, string]> }>(
    `${url}/v1/sql/shop`,
    "POST",
    JSON.stringify({ sql: text, values })
  )

const valueOf = (name: string): string => `${name} `.repeat(40)

const write = (url: string, name: string): Effect.Effect<Written, LocalCluster.NotReady> =>
  name.startsWith("row")
    ? sql(url, "insert into orders values (?, ?)", name, valueOf(name))
    : send(`${url}/v1/kv/${name}`, "PUT", valueOf(name))

/** Returns the names of all keys and rows, and checks their values. */
const stored = Effect.fnUntraced(function*(url: string) {
  const all = [...(yield* sql(url, "select name, value from orders")).rows]
  for (let after = "", isDone = false; !isDone;) {
    const { items } = yield* send<{ readonly items: ReadonlyArray<{ readonly key: string; readonly value: string }> }>(
      `${url}/v1/kv?prefix=key&limit=1000${after}`
    )
    all.push(...items.map(({ key, value }) => [key, atob(value)] as const))
    after = `&after=${items.at(-1)?.key}`
    isDone = items.length === 0
  }
  for (const [name, value] of all) assert.strictEqual(value, valueOf(name))
  return all.map(([name]) => name).toSorted()
}, patiently)

/** Writes keys and rows. No write is repeated, so each name has one revision. */
const startLoad = Effect.fnUntraced(function*(urls: ReadonlyArray<string>) {
  const acknowledged = new Map<string, number>()
  let sent = 0
  let isOver = false
  const writer = (kind: string) =>
    Effect.suspend(() => {
      const name = `${kind}-${++sent}`
      return Effect.map(write(urls[sent % urls.length] ?? "", name), ({ revision }) => acknowledged.set(name, revision))
    }).pipe(Effect.ignore, Effect.repeat({ schedule: Schedule.spaced(10), until: () => isOver }))
  const writers = yield* Effect.forkScoped(Effect.forEach(["key", "key", "row", "row"], writer, { concurrency: 4 }))
  return {
    acknowledged,
    /** Waits for 200 more writes, and returns the highest revision. */
    progress: Effect.suspend(() => {
      const count = acknowledged.size + 200
      const waiting = Effect.repeat(Effect.sleep(20), { until: () => acknowledged.size >= count })
      return Effect.map(Effect.timeout(waiting, "2 minutes"), () => Math.max(...acknowledged.values()))
    }),
    stop: Effect.andThen(Effect.sync(() => void (isOver = true)), Fiber.join(writers))
  }
})

const archived = (cluster: LocalCluster.LocalCluster, revision: number) =>
  cluster.leader.pipe(
    Effect.flatMap(({ url }) => send<{ readonly archive: Archiving }>(`${url}/v1/status`)),
    Effect.filterOrFail(
      ({ archive }) => (archive.index ?? 0) >= revision,
      ({ archive }) => new LocalCluster.NotReady({ message: `${revision} is not in ${JSON.stringify(archive)}` })
    ),
    patiently
  )

/** Replaces all servers by restored ones, and returns the URL of their leader. */
const restore = Effect.fnUntraced(function*(
  cluster: LocalCluster.LocalCluster,
  { env }: SeaweedFs.SeaweedFs,
  source: ReadonlyArray<string>
) {
  for (const node of cluster.nodes) yield* node.stop("SIGKILL")
  const peers = cluster.nodes.flatMap(({ id, url }) => ["--peer", `${id}=${url}`])
  const shared = ["snapshot", "restore", ...source, ...peers, "--restored-at", new Date().toISOString(), "--json"]
  const results = yield* Effect.forEach(
    cluster.nodes,
    Effect.fnUntraced(function*({ dataDir, id }) {
      rmSync(dataDir, { recursive: true, maxRetries: 20 })
      const { code, stderr, stdout } = yield* Titan.run([...shared, "--id", id, "--data-dir", dataDir], { env })
      assert.strictEqual(code, 0, stderr)
      const said: { readonly archive: { readonly location: string } } = JSON.parse(stdout)
      return said.archive.location
    })
  )
  for (const node of cluster.nodes) yield* node.start
  yield* patiently(caughtUp(cluster))
  return { url: (yield* patiently(cluster.leader)).url, history: results[0] ?? "" }
})

const scenario = Effect.fnUntraced(function*(cluster: LocalCluster.LocalCluster, s3: SeaweedFs.SeaweedFs) {
  const killLeader = Effect.flatMap(patiently(cluster.leader), (node) => Effect.as(node.stop("SIGKILL"), node))
  const { url } = yield* patiently(cluster.leader)
  yield* patiently(sql(url, "create table if not exists orders (name text, value text)"))
  const load = yield* startLoad(cluster.urls)
  yield* archived(cluster, yield* load.progress)
  let duringOutage = 0
  for (let round = 0; round < 3; round++) {
    const first = yield* killLeader
    yield* load.progress
    yield* first.start
    yield* load.progress
    // The next leader must upload entries that its log has dropped meanwhile.
    yield* s3.kill
    const revision = yield* load.progress
    if (round === 1) duringOutage = revision
    const second = yield* killLeader
    yield* load.progress
    yield* Effect.all([second.start, s3.start])
    yield* archived(cluster, yield* load.progress)
  }
  yield* load.stop
  const acknowledged = [...load.acknowledged]
  const last = yield* patiently(
    Effect.flatMap(cluster.leader, (node) => send<Written>(`${node.url}/v1/kv/end`, "PUT", ""))
  )
  const before = yield* stored((yield* cluster.leader).url)
  yield* archived(cluster, last.revision)
  const verified = yield* Titan.run(["snapshot", "status", location], { env: s3.env })
  assert.strictEqual(verified.code, 0, verified.stdout + verified.stderr)

  const whole = yield* restore(cluster, s3, [location])
  assert.deepStrictEqual(yield* stored(whole.url), before)
  const names = new Set(before)
  assert.deepStrictEqual(acknowledged.filter(([name]) => !names.has(name)), [])
  const next = yield* patiently(write(whole.url, "key-of-the-restored-cluster"))
  assert.isAbove(next.revision, last.revision)
  // The restored cluster uploads to the same bucket, and must leave the old history as it is.
  yield* archived(cluster, next.revision)

  const earlier = yield* restore(cluster, s3, [whole.history, "--at-revision", String(duringOutage)])
  const kept = new Set(yield* stored(earlier.url))
  assert.deepStrictEqual(acknowledged.filter(([name, revision]) => kept.has(name) !== (revision <= duringOutage)), [])
  assert.deepStrictEqual([...kept].filter((name) => !names.has(name)), [])
  for (const kind of ["key", "row"]) assert.isAbove([...kept].filter((name) => name.startsWith(kind)).length, 50)
  for (const node of cluster.nodes) assert.notInclude(node.output(), s3.env["AWS_SECRET_ACCESS_KEY"] ?? "")
})

describeWith(["SeaweedFS"], "a cluster with an archive in S3", () => {
  it.live(
    "is restored with every acknowledged write, and at a revision from an outage of S3",
    () =>
      Effect.gen(function*() {
        const s3 = yield* SeaweedFs.make
        const logs = ["--snapshot-entries", "100", "--snapshot-growth-percent", "0", "--log-tail-entries", "150"]
        const args = ["--archive", location, "--database", "shop", ...logs, ...LocalCluster.patient]
        const cluster = yield* LocalCluster.make({
          size: 3,
          root: yield* temporaryDirectory,
          args,
          envOf: () => s3.env
        })
        yield* Effect.tapCause(
          Effect.scoped(scenario(cluster, s3)),
          () => Effect.logError(cluster.nodes.map((node) => node.output()).join("\n"))
        )
      }),
    900_000
  )
})
