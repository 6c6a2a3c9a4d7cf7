/** @module-tag long/upgrades */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { join } from "node:path"
import * as Current from "../../src/index.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { first, second } from "./counters.ts"
import { build, current, latest } from "./releases.ts"
import { eventually, isReady } from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const releasedPath = join(latest.directory, "dist/index.js")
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

const startCluster = Effect.fnUntraced(function*() {
  const program = join(import.meta.dirname, "counterServer.ts")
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

describeWith(["the git history"], "a deployment that adds a command and a field without levels", () => {
  it.live(
    "applies or refuses each call of both releases' clients, and leaves equal states",
    () =>
      Effect.gen(function*() {
        yield* build(latest)
        const released: typeof Current = yield* Effect.promise(() => import(releasedPath))
        const { deploy, lead, servers, urls } = yield* startCluster()
        const ofRelease = yield* connect(released, urls)
        const ofCurrent = yield* connect(Current, urls)
        let total = 0
        const check = Effect.fnUntraced(function*(works: boolean) {
          for (const { newer, older } of [ofRelease, ofCurrent]) {
            assert.strictEqual(yield* older.Add({ n: 1 }), ++total)
            assert.strictEqual(yield* newer.Add({ n: 1 }), ++total)
          }
          for (const { newer } of [ofRelease, ofCurrent]) {
            for (
              const [call, change] of [[newer.Add({ n: 1, bonus: 100 }), 101], [newer.Take({ n: 7 }), -7]] as const
            ) {
              if (works) assert.strictEqual(yield* call, total += change)
              else assert.include((yield* Effect.flip(call)).message, "not applied")
            }
          }
        })
        yield* check(false)
        yield* deploy(0, "first")
        yield* lead(0)
        yield* check(false)
        yield* deploy(1, "second")
        yield* lead(2)
        yield* check(false)
        yield* lead(1)
        yield* check(false)
        yield* deploy(0, "second")
        yield* deploy(2, "second")
        yield* check(true)
        for (const [i, server] of servers.entries()) {
          yield* lead(i)
          assert.strictEqual(yield* ofCurrent.newer.Total(), total)
          assert.isNull(server.process.exitCode)
        }
      }).pipe(Effect.scoped),
    120_000
  )
})
