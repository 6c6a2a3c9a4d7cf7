/**
 * Runs `examples/wallet` as three processes.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { spawn } from "node:child_process"
import { join } from "node:path"
import { Machine, RaftClientHttp } from "titan-raft"
import { Wallet } from "../../examples/wallet/wallet.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"

const program = join(import.meta.dirname, "../../examples/wallet/main.ts")
const accounts = 100_000
const polling = Schedule.spaced("100 millis")

const ask = (port: number, path: string, body?: object) =>
  Effect.tryPromise(async () => {
    const post = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify(body) }
    const response = await fetch(`http://127.0.0.1:${port}${path}`, {
      ...body && post,
      signal: AbortSignal.timeout(30_000)
    })
    return [response.status, await response.json()]
  })

it.live("the wallet keeps 100,000 accounts when its leader is killed", () =>
  Effect.gen(function*() {
    const port = yield* LocalCluster.freePorts(6)
    const directory = yield* temporaryDirectory
    const endpoints = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
    const servers = yield* Effect.forEach(endpoints, (_, i) => {
      const env = {
        ...process.env,
        TITAN_ID: `n${i}`,
        TITAN_PEERS: endpoints.map((url, at) => `n${at}=${url}`).join(),
        TITAN_DATA_DIR: join(directory, `n${i}`),
        TITAN_ELECTION_TIMEOUT_MS: LocalCluster.patientTimeoutMs,
        PORT: String(port + 3 + i)
      }
      return Effect.acquireRelease(
        Effect.sync(() => spawn(process.execPath, [program], { env, stdio: ["ignore", "ignore", "inherit"] })),
        (child) => LocalCluster.stopped(child, "SIGKILL")
      )
    })
    const awaitLeader = Effect.forEach(endpoints, LocalCluster.status).pipe(
      Effect.map((statuses) => statuses.findIndex(({ role }) => role === "Leader")),
      Effect.filterOrFail((index) => index >= 0),
      Effect.retry(polling)
    )
    yield* awaitLeader
    const remote = Layer.provide(
      Machine.fromContract(Wallet).layerClient(),
      RaftClientHttp.layer({ endpoints, deadlineMs: 30_000 })
    )
    const wallet = yield* Effect.provide(Wallet.client, yield* Layer.build(remote))
    const open = (i: number) => wallet.Deposit({ account: `a${i}`, cents: i })
    yield* Effect.forEach(Arr.range(1, accounts), open, { concurrency: 1000, discard: true })

    const leader = yield* awaitLeader
    yield* LocalCluster.stopped(servers[leader], "SIGKILL")

    const api = port + 3 + (leader + 1) % 3
    const withdraw = ask(api, "/withdrawals", { account: "a50", cents: 30 })
    assert.deepStrictEqual(yield* withdraw, [200, 20])
    assert.deepStrictEqual(yield* withdraw, [409, { _tag: "Insufficient", balance: 20 }])
    assert.deepStrictEqual(yield* ask(api, "/accounts/b"), [404, { _tag: "NoAccount", account: "b" }])
    assert.strictEqual(yield* wallet.Count(), accounts)
  }), { tags: "long/faults" })
