/**
 * Runs `examples/wallet` as processes.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { execFile, execFileSync } from "node:child_process"
import { rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { promisify } from "node:util"
import { Machine, RaftClientHttp } from "titan-raft"
import { Wallet } from "../../examples/wallet/wallet.ts"
import * as Releases from "../processes/releases.ts"
import * as Servers from "./walletServers.ts"

const { ask, insist, until } = Servers
const accounts = 100_000

it.live("the token chooses the account, and a key belongs to one request of one user", () =>
  Effect.gen(function*() {
    const servers = yield* Servers.make(1)
    const deposit = (call: Servers.Call) => insist(servers, "/deposits", { body: { cents: 50 }, ...call })
    assert.deepStrictEqual(yield* deposit({ user: "ada", key: "k" }), [200, 50])
    assert.deepStrictEqual(yield* deposit({ user: "ada", key: "k" }), [200, 50])
    assert.deepStrictEqual(yield* deposit({ user: "ada", key: "k", body: { cents: 7 } }), [422, { _tag: "KeyReused" }])
    assert.deepStrictEqual(yield* deposit({ user: "bob", key: "k", body: { cents: 7, account: "ada" } }), [200, 7])

    for (const call of [{ key: "new" }, { key: "new", user: "stranger" }]) {
      assert.deepStrictEqual(yield* deposit(call), [401, { _tag: "Unauthorized" }])
    }
    for (const call of [{ user: "ada" }, { user: "ada", key: "" }]) assert.strictEqual((yield* deposit(call))[0], 400)

    const transfer = (key: string, to: string) =>
      insist(servers, "/transfers", { user: "ada", key, body: { to, cents: 5 } })
    assert.deepStrictEqual(yield* transfer("self", "ada"), [200, { id: 1, balance: 50 }])
    assert.deepStrictEqual(yield* transfer("lost", "eve"), [404, { _tag: "NoAccount", account: "eve" }])
    assert.deepStrictEqual(yield* insist(servers, "/balance", { user: "ada" }), [200, 50])
  }))

it.live("the wallet opens the data of the one in Titan 0.5.0", () =>
  Effect.gen(function*() {
    const release = Releases.releases.find(({ name }) => name === "0.5.0") ?? assert.fail()
    yield* Releases.build(release)
    const released = yield* Servers.projectWith(release.directory)
    for (const file of ["api.ts", "handlers.ts", "main.ts", "wallet.ts"]) {
      const source = execFileSync("git", ["show", `${release.commit}:examples/wallet/${file}`], { cwd: Servers.root })
      writeFileSync(join(released, file), source)
    }
    const servers = yield* Servers.make(1, join(released, "main.ts"))
    const pay = (path: string, account: string, cents: number) =>
      ask(servers.urls[0] + path, { body: { account, cents } })
    yield* pay("/deposits", "ada", 50)
    yield* pay("/deposits", "bob", 1)
    assert.deepStrictEqual(yield* pay("/withdrawals", "ada", 10), [200, 40])

    yield* servers.stop(0, "SIGKILL")
    yield* servers.start(0, Servers.main)

    const transfer = insist(servers, "/transfers", { user: "ada", key: "k", body: { to: "bob", cents: 5 } })
    assert.deepStrictEqual(yield* transfer, [200, { id: 1, balance: 35 }])
    assert.deepStrictEqual(yield* insist(servers, "/balance", { user: "bob" }), [200, 6])
    yield* until(() => servers.receiver.accepted.length > 0)
  }), { tags: "long/upgrades" })

it.live(
  "the wallet opens the data of the one in Titan 0.7.0, and its statements begin after it",
  () =>
    Effect.gen(function*() {
      const release = Releases.releases.find(({ name }) => name === "0.7.0") ?? assert.fail()
      yield* Releases.build(release)
      const released = yield* Servers.projectWith(release.directory)
      for (const name of ["api", "auth", "earlier", "handlers", "main", "protocol", "wallet", "webhook"]) {
        const path = `${release.commit}:examples/wallet/${name}.ts`
        writeFileSync(join(released, `${name}.ts`), execFileSync("git", ["show", path], { cwd: Servers.root }))
      }
      const servers = yield* Servers.make(1, join(released, "main.ts"))
      const transfer = (key: string) =>
        insist(servers, "/transfers", { user: "ada", key, body: { to: "bob", cents: 5 } })
      for (const user of ["ada", "bob"]) yield* insist(servers, "/deposits", { user, key: "k", body: { cents: 50 } })
      servers.receiver.answer = 503
      yield* transfer("old")

      yield* servers.stop(0, "SIGKILL")
      servers.receiver.answer = 204
      yield* servers.start(0, Servers.main)

      assert.isEmpty(yield* Servers.statementOf(servers, "bob"))
      assert.deepStrictEqual(yield* transfer("old"), [200, { id: 1, balance: 45 }])
      assert.deepStrictEqual(yield* transfer("new"), [200, { id: 2, balance: 40 }])
      assert.deepStrictEqual((yield* Servers.statementOf(servers, "bob")).map(({ id }) => id), [2])
      yield* until(() => servers.receiver.accepted.length > 1)
      assert.deepStrictEqual(servers.receiver.accepted.map(({ id }) => id), [1, 2])
    }),
  { tags: "long/upgrades" }
)

it.live(
  "a statement has each transfer once, through a kill and the restore of a backup from under load",
  () =>
    Effect.gen(function*() {
      const servers = yield* Servers.make(3, yield* Servers.bundle(Servers.main))
      const titan = (...args: ReadonlyArray<string>) =>
        Effect.promise(() => promisify(execFile)(process.execPath, [Releases.programOf(Releases.current), ...args]))
      const transfer = (cents: ReadonlyArray<number>) =>
        Effect.forEach(
          cents,
          (n) => insist(servers, "/transfers", { user: "ada", key: `${n}`, body: { to: "bob", cents: n } }, n),
          { concurrency: 30, discard: true }
        )
      const assertStatement = Effect.fnUntraced(function*(cents: ReadonlyArray<number>) {
        const rows = yield* Servers.statementOf(servers, "bob")
        assert.deepStrictEqual(rows.map(({ id }) => id), Arr.range(1, cents.length).toReversed())
        assert.deepStrictEqual(rows.map((row) => row.cents).toSorted((a, b) => a - b), cents)
      })
      for (const user of ["ada", "bob"]) yield* insist(servers, "/deposits", { user, key: "k", body: { cents: 1e9 } })
      yield* transfer(Arr.range(1, 200))

      const backup = join(servers.dataOf(0), "../backup.snapshot")
      const faults = Effect.gen(function*() {
        yield* titan("snapshot", "save", backup, "--endpoint", servers.endpoints[0] ?? "")
        yield* servers.stop(yield* servers.leader, "SIGKILL")
      })
      yield* Effect.all([transfer(Arr.range(201, 1500)), faults], { concurrency: 2 })
      yield* assertStatement(Arr.range(1, 1500))

      const shared = servers.endpoints.flatMap((url, i) => ["--peer", `n${i}=${url}`])
      shared.push("--restored-at", new Date().toISOString())
      for (const i of [0, 1, 2]) yield* servers.stop(i, "SIGKILL")
      for (const i of [0, 1, 2]) {
        rmSync(servers.dataOf(i), { recursive: true })
        yield* titan("snapshot", "restore", backup, "--id", `n${i}`, "--data-dir", servers.dataOf(i), ...shared)
      }
      yield* Effect.forEach([0, 1, 2], (i) => servers.start(i), { concurrency: 3 })

      // The new transfers get the ids of those that the restore has lost.
      const kept = (yield* Servers.statementOf(servers, "bob")).map(({ cents }) => cents).toSorted((a, b) => a - b)
      assert.isAtLeast(kept.length, 200)
      yield* transfer(Arr.range(5001, 6100))
      yield* assertStatement([...kept, ...Arr.range(5001, 6100)])
    }),
  { tags: "long/faults", timeout: 300_000 }
)

it.live("the wallet keeps 100,000 accounts when its leader is killed", () =>
  Effect.gen(function*() {
    const servers = yield* Servers.make(3)
    const remote = Layer.provide(
      Machine.fromContract(Wallet).layerClient(),
      RaftClientHttp.layer({ endpoints: servers.endpoints, deadlineMs: 30_000 })
    )
    const wallet = yield* Effect.provide(Wallet.client, yield* Layer.build(remote))
    const open = (i: number) => wallet.Deposit({ account: i === 50 ? "ada" : `a${i}`, key: "opening", cents: i })
    yield* Effect.forEach(Arr.range(1, accounts), open, { concurrency: 1000, discard: true })

    yield* servers.stop(yield* servers.leader, "SIGKILL")

    const withdraw = (key: string) => insist(servers, "/withdrawals", { user: "ada", key, body: { cents: 30 } })
    assert.deepStrictEqual(yield* withdraw("first"), [200, 20])
    assert.deepStrictEqual(yield* withdraw("second"), [409, { _tag: "Insufficient", balance: 20 }])
    assert.strictEqual(yield* open(50), 50)
    assert.strictEqual(yield* wallet.Count(), accounts)
  }), { tags: "long/faults" })
