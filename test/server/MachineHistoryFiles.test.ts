/** Replays of data directories, and of archives in files. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Schedule from "effect/Schedule"
import { chmodSync, cpSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import * as Server from "../../src/server/Server.ts"
import * as Machine from "../../src/services/Machine.ts"
import { copyOf } from "../fixtures/replay.ts"
import { quietly, temporaryDirectory } from "../layers/storageDirectory.ts"
import { counting, handlers, Till, TillLive } from "../services/procedures/till.ts"
import { all, assertFails, Bank, Changed, First, flip } from "./bank.ts"
import { single } from "./singleServer.ts"

const { replay } = MachineHistory

const filesIn = (root: string): ReadonlyArray<string> =>
  readdirSync(root, { recursive: true }).map((name) => join(root, String(name))).toSorted()

const imageOf = (root: string) =>
  filesIn(root).map((path) => [path, statSync(path).mtimeMs, statSync(path).isFile() && readFileSync(path, "hex")])

/** Forbids writes until the scope closes. */
const readOnly = (root: string) => {
  const set = (mode: number) => Effect.sync(() => [root, ...filesIn(root)].forEach((path) => chmodSync(path, mode)))
  return Effect.acquireRelease(set(0o500), () => set(0o700))
}

describe("a replay of files", () => {
  it.live(
    "reads the archive and the directory of a server with a database, and changes neither",
    () =>
      Effect.gen(function*() {
        const server = yield* single
        const root = yield* temporaryDirectory
        const archive = join(root, "archive")
        const crashed = join(root, "crashed")
        const totalsOf = (source: MachineHistory.Options) =>
          Effect.map(all(replay(First, source)), (steps) => steps.map(({ state }) => state.total))
        const eventually = Effect.retry({ schedule: Schedule.spaced("100 millis"), times: 300 })
        const databases = { shop: { migrations: { "001_items": "CREATE TABLE items (name TEXT)" } } }
        yield* Effect.gen(function*() {
          const bank = yield* Bank.client
          yield* eventually(
            Effect.try(() => assert.isTrue(filesIn(archive).some((path) => path.endsWith(".snapshot"))))
          )
          for (const cents of [5, -8]) yield* bank.Add({ id: "a", cents })
          // A copy has the files that a crash would leave.
          yield* Effect.try(() =>
            cpSync(server.directory, crashed, { recursive: true, filter: (path) => !path.includes("lock") })
          ).pipe(
            Effect.andThen(totalsOf({ directory: crashed })),
            Effect.filterOrFail((totals) => totals.length === 2),
            eventually
          )
        }).pipe(
          Effect.provide(
            Machine.serve([First], (machines) => Server.layer({ ...server, archive, databases, machines }))
          )
        )
        yield* readOnly(root)
        const before = [imageOf(root), imageOf(server.directory)]
        assert.deepStrictEqual(yield* totalsOf({ archive }), [5, -3])
        assert.deepStrictEqual(yield* totalsOf({ directory: crashed }), [5, -3])
        yield* assertFails(replay(Changed, { directory: crashed }), "Differs", /than the servers did/)
        yield* assertFails(replay(First, { directory: server.directory }), "NotKept", /planned stop/)
        assert.deepStrictEqual([imageOf(root), imageOf(server.directory)], before)
      }).pipe(quietly),
    { tags: "slow" }
  )

  it.live("reads deliveries-1, and compares its checksums", () =>
    Effect.gen(function*() {
      const directory = yield* copyOf("deliveries-1")
      const steps = yield* all(replay(TillLive, { directory }))
      assert.deepStrictEqual(steps.map(({ before, state }) => [before, state]), [[2, 3], [3, 4]])
      const [first, second] = steps.map(({ index }) => index)
      for (const step of steps) assert.deepInclude(step, { isResultVerified: true, areEventsVerified: false })
      assert.deepStrictEqual<unknown>(
        yield* all(replay(TillLive, { directory, to: first })),
        [{ ...steps[0], isResultVerified: false, isStateVerified: false }]
      )
      assert.deepStrictEqual(yield* all(replay(TillLive, { directory, from: second })), steps.slice(1))
      yield* assertFails(replay(TillLive, { directory, from: 1 }), "NotKept", /can't replay the entries 1 to/)
      for (const [state, result, message] of [[2, 1, /another state/], [1, 2, /other results/]] as const) {
        const Pay = (total: number) => Result.succeed({ state: total + state, result: total + result })
        yield* assertFails(replay(Till.implement(counting)({ ...handlers, Pay }), { directory }), "Differs", message)
      }
    }))

  it.live.each([".wal", ".snapshot"])("fails at a damaged %s file", (kind) =>
    Effect.gen(function*() {
      const directory = yield* copyOf("deliveries-1")
      const path = filesIn(directory).find((one) => one.endsWith(kind)) ?? assert.fail(kind)
      const bytes = readFileSync(path)
      flip(bytes, kind === ".wal" ? bytes.lastIndexOf("Pay") : -30)
      writeFileSync(path, bytes)
      yield* assertFails(replay(TillLive, { directory }), "Unreadable", /damaged|checksum/)
    }))

  it.live.each(["archive-1", "archive-2"])(
    "reads %s, which has only a database",
    (name) =>
      Effect.flatMap(copyOf(name), (archive) => assertFails(replay(First, { archive }), "NotKept", /it had none/))
  )

  it.live("creates no source that is missing", () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      yield* assertFails(replay(First, { archive: join(root, "a") }), "NotKept", /\/a\b/)
      yield* assertFails(replay(First, { directory: join(root, "d") }), "NotKept", /\/d\b/)
      yield* assertFails(replay(First, { directory: root }), "NotKept", /give the data directory/)
      assert.deepStrictEqual(filesIn(root), [])
    }))
})
