/** @module-tag long/upgrades */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { join } from "node:path"
import * as Current from "../../src/index.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { first, second } from "./counters.ts"
import { build, current, withoutAdditions } from "./releases.ts"
import { tillOf } from "./tillServer.ts"
import { eventually, isReady } from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const releasedPath = join(withoutAdditions.directory, "dist/index.js")
const currentPath = join(current.directory, "dist/index.js")

const connect = Effect.fnUntraced(function*(titan: typeof Current, endpoints: ReadonlyArray<string>) {
  const services = yield* Layer.build(titan.RaftClientHttp.layer({ endpoints, deadlineMs: 30_000 }))
  const older = first(titan).definition
  const newer = second(titan).definition
  return {
    older: yield* Effect.provide(older.client, older.layerClient().pipe(Layer.provide(Layer.succeedContext(services)))),
    newer: yield* Effect.provide(newer.client, newer.layerClient().pipe(Layer.provide(Layer.succeedContext(services))))
  }
})

const startCluster = Effect.fnUntraced(function*(file: string) {
  const program = join(import.meta.dirname, file)
  const root = yield* temporaryDirectory
  const port = yield* Titan.freePorts(3)
  const urls = [0, 1, 2].map((i) => `http://127.0.0.1:${port + i}`)
  const launch = (i: number, path: string, release: string) =>
    Titan.start([path, release, `n${i + 1}`, join(root, `n${i + 1}`), ...urls], { program })
  const servers = yield* Effect.forEach(urls, (_, i) => launch(i, releasedPath, "first"))
  for (const server of servers) yield* server.printed(isReady)
  const deploy = Effect.fnUntraced(function*(i: number, release: string) {
    const before = servers[i] ?? assert.fail()
    assert.isNull(before.process.exitCode)
    before.process.kill("SIGKILL")
    yield* before.ended
    const server = servers[i] = yield* launch(i, currentPath, release)
    yield* server.printed(isReady)
  })
  const run = (...args: ReadonlyArray<string>) =>
    Titan.runHere([...args, ...urls.flatMap((url) => ["--endpoint", url])])
  const lead = (i: number) => eventually(run("transfer-leader", `n${i + 1}`), ({ code }) => code === 0)
  return { deploy, lead, servers, urls }
})

describeWith(["the git history", "Node 24"], "a deployment that adds a command and a field without levels", () => {
  it.live(
    "applies or refuses each call of both releases' clients, and leaves equal states",
    () =>
      Effect.gen(function*() {
        yield* build(withoutAdditions)
        const released: typeof Current = yield* Effect.promise(() => import(releasedPath))
        const { deploy, lead, servers, urls } = yield* startCluster("counterServer.ts")
        const ofRelease = yield* connect(released, urls)
        const ofCurrent = yield* connect(Current, urls)
        let total = 0
        const check = Effect.fnUntraced(function*(works: boolean, clients: ReadonlyArray<typeof ofCurrent>) {
          for (const { newer, older } of [ofRelease, ofCurrent]) {
            assert.strictEqual(yield* older.Add({ n: 1 }), ++total)
            assert.strictEqual(yield* newer.Add({ n: 1 }), ++total)
          }
          for (const { newer } of clients) {
            for (
              const [call, change] of [[newer.Add({ n: 1, bonus: 100 }), 101], [newer.Take({ n: 7 }), -7]] as const
            ) {
              if (works) assert.strictEqual(yield* call, total += change)
              else assert.include((yield* Effect.flip(call)).message, "not applied")
            }
          }
        })
        // A leader and a client of 0.5.0 both overlook a new field, so these two never meet here.
        yield* check(false, [ofCurrent])
        yield* deploy(0, "first")
        yield* lead(0)
        yield* check(false, [ofRelease, ofCurrent])
        yield* deploy(1, "second")
        yield* lead(2)
        yield* check(false, [ofCurrent])
        yield* lead(1)
        yield* check(false, [ofRelease, ofCurrent])
        yield* deploy(0, "second")
        yield* deploy(2, "second")
        yield* check(true, [ofRelease, ofCurrent])
        for (const [i, server] of servers.entries()) {
          yield* lead(i)
          assert.strictEqual(yield* ofCurrent.newer.Total(), total)
          assert.isNull(server.process.exitCode)
        }
      }).pipe(Effect.scoped),
    120_000
  )
})

describeWith(["the git history", "Node 24"], "a deployment that adds idempotency keys and a consumer", () => {
  it.live(
    "refuses keys and lets the consumer wait, until the last server of 0.5.0 is upgraded",
    () =>
      Effect.gen(function*() {
        yield* build(withoutAdditions)
        const { deploy, lead, servers, urls } = yield* startCluster("tillServer.ts")
        const services = yield* Layer.build(Current.RaftClientHttp.layer({ endpoints: urls, deadlineMs: 30_000 }))
        const clientOf = (Till: ReturnType<typeof tillOf>) =>
          Effect.provide(Till.client, Till.layerClient().pipe(Layer.provide(Layer.succeedContext(services))))
        const plain = yield* clientOf(tillOf(Current, false))
        const keyed = yield* clientOf(tillOf(Current, true))
        const mailed = (i: number, last: RegExp) =>
          Effect.map((servers[i] ?? assert.fail()).printed(last), (text) => text.match(/(?<=^mailed ).*/gm) ?? [])
        const assertRefused = Effect.fnUntraced(function*(total: number) {
          assert.strictEqual(yield* plain.Pay({ order: `plain${total}` }), total)
          assert.include(yield* Effect.flip(keyed.Pay({ order: "keyed" })), {
            reason: "Malformed",
            outcome: "not-applied"
          })
          assert.strictEqual(yield* keyed.Total(), total)
        })
        yield* assertRefused(1)
        yield* deploy(0, "second")
        yield* deploy(1, "second")
        yield* lead(2)
        yield* assertRefused(2)
        yield* lead(0)
        yield* assertRefused(3)
        assert.deepStrictEqual(yield* mailed(0, /the consumer mail waits/), [])
        yield* deploy(2, "second")
        const pay = keyed.Pay({ order: "keyed" })
        yield* eventually(Effect.isSuccess(pay), (isPaid) => isPaid)
        assert.deepStrictEqual(yield* mailed(0, /mailed keyed/), ["plain1", "plain2", "plain3", "keyed"])
        for (const [i, server] of servers.entries()) {
          yield* lead(i)
          assert.deepStrictEqual([yield* pay, yield* keyed.Total()], [4, 4])
          assert.isNull(server.process.exitCode)
        }
      }).pipe(Effect.scoped),
    120_000
  )
})
