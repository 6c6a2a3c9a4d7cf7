/**
 * Opens the job queues that `test/fixtures/queues.ts` has written. The log has commands of queues,
 * so this fails if their format or their rules change.
 *
 * @module-tag slow
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as Fs from "node:fs"
import * as Path from "node:path"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { mismatch, renamedStep } from "../../features/queue/stuckJobs.ts"
import { withHistory, withPatch } from "../../fixtures/histories.ts"
import { withSteps } from "../../fixtures/queues.ts"
import { clientOf, start } from "../soleServer.ts"
import { temporaryDirectory } from "../storageDirectory.ts"

const expected = {
  completed: { state: "completed", attempts: 1, result: "result of completed" },
  failed: { state: "failed", attempts: 1 },
  parent: { state: "waiting", attempts: 0 },
  running: { state: "running", attempts: 1, group: "g" },
  turn: { state: "waiting", group: "g" },
  urgent: { state: "waiting", priority: 1 },
  delayed: { state: "delayed" }
} as const

const open = Effect.fnUntraced(function*(level: number, name: string) {
  const directory = Path.join(yield* temporaryDirectory, "copy")
  Fs.cpSync(Path.join(import.meta.dirname, `../../fixtures/queues-${level}`), directory, { recursive: true })
  const server = yield* Effect.acquireRelease(start(directory), ({ stop }) => stop)
  const store = KeyValueClient.make(yield* clientOf(() => server))
  const making = JobQueue.make<string, string>({ name })
  return yield* Effect.provideService(making, KeyValueClient.KeyValueClient, store)
})

const partsAt = (...levels: ReadonlyArray<number>) =>
  levels.flatMap((level) => ["snapshot", "log"].map((name) => ({ level, name })))

it.live.each(partsAt(3, 4, 5))(
  "the jobs in the $name of a server at feature level $level go on",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, name)
      for (const [id, fields] of Object.entries(expected)) {
        assert.deepInclude(Option.getOrThrow(yield* queue.get(id)), { payload: id, ...fields })
      }
      assert.isTrue(Option.isNone(yield* queue.get("drained")))
      assert.deepStrictEqual(yield* queue.logs("failed"), ["line of failed"])
      const { errors } = Option.getOrThrow(yield* queue.get("failed"))
      assert.deepStrictEqual(errors?.map(({ message }) => message), level < 4 ? undefined : ["it fails"])
      yield* queue.retry("failed")
      yield* Effect.forkScoped(queue.work((id, { children }) => Effect.succeed([id, ...children].join(", "))))
      assert.strictEqual(yield* queue.result("failed"), "failed")
      assert.strictEqual(yield* queue.result("urgent"), "urgent")
      // The leader needs a moment to notice that the child has not failed any more.
      const parent = Effect.retry(Effect.delay(queue.result("parent"), 10), { times: 1000 })
      assert.strictEqual(yield* parent, "parent, result of completed, failed")
    }).pipe(Effect.scoped)
)

it.live.each(partsAt(4, 5))(
  "the steps, debounced jobs and schedules in the $name of a server at feature level $level go on",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, `${name} steps`)
      const payloads = (yield* Stream.runCollect(queue.jobs(["waiting", "delayed"]))).map(({ payload }) => payload)
      assert.sameMembers([...new Set(payloads)], ["parent", "debounced", "scheduled"])
      assert.isFalse((yield* queue.add("again", { debounce: "key" })).isNew)
      assert.deepInclude((yield* Stream.runCollect(queue.schedules))[0], { name: "often", payload: "scheduled" })
      yield* Effect.andThen(queue.resume, queue.send("parent", "late", "last"))
      yield* Effect.forkScoped(queue.work(withSteps("second")))
      assert.strictEqual(yield* queue.result("parent"), "first, child, message, last")
    }).pipe(Effect.scoped)
)

it.live.each(partsAt(5))(
  "the history in the $name of a server at feature level $level is replayed",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, `${name} history`)
      assert.deepStrictEqual((yield* Stream.runCollect(queue.jobs(["waiting"]))).map(({ id }) => id), ["job", "later"])
      yield* queue.remove("later")
      assert.isFalse(yield* queue.send("job", "item", "again", { key: "a" }))
      assert.isTrue(yield* queue.send("job", "late", "last"))
      yield* Effect.forkScoped(queue.work(withHistory("second")))
      const result = yield* queue.result("job")
      assert.strictEqual(result, "first, RangeError: first, RangeError: first, first, winner, a, b, last, c")
      assert.deepStrictEqual(yield* queue.logs("job"), ["once"])
    }).pipe(Effect.scoped)
)

it.live.each(partsAt(5))(
  "the debounced jobs in the $name of a server at feature level $level keep their order",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, `${name} order`)
      const jobs = yield* Stream.runCollect(queue.jobs(["waiting", "delayed", "running"]))
      const ids = new Map(jobs.map(({ id, payload }) => [payload, id]))
      const idOf = (payload: string): string => ids.get(payload) ?? assert.fail(payload)
      assert.includeMembers([...ids.keys()], ["replaced", "newer", "running", "held"])
      assert.isFalse(ids.has("child"))
      const bounded = yield* queue.add("due", { debounce: "c", delay: "1 day", maxDelay: "1 day" })
      yield* queue.add("newest", { debounce: "a" })
      yield* queue.resume
      yield* Effect.forkScoped(queue.work((payload) => Effect.succeed(payload)))
      assert.strictEqual(yield* queue.result(idOf("replaced")), "newest")
      assert.strictEqual(yield* queue.result(bounded.id), "due")
      assert.strictEqual(Option.getOrThrow(yield* queue.get(idOf("held"))).state, "waiting")
      yield* queue.cancel(idOf("running"))
      assert.strictEqual(yield* queue.result(idOf("held")), "held")
    }).pipe(Effect.scoped)
)

it.live.each(partsAt(6))(
  "the stuck job in the $name of a server at feature level $level goes on",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, `${name} stuck`)
      assert.strictEqual((yield* queue.counts).stuck, 1)
      assert.deepStrictEqual(Option.getOrThrow(yield* queue.get("stuck")).stuck, mismatch)
      assert.doesNotHaveAnyKeys(Option.getOrThrow(yield* queue.get("restarted")), ["steps", "stuck"])
      const { code, perform } = renamedStep()
      code.isRolledBack = true
      yield* queue.retry("stuck")
      yield* Effect.forkScoped(queue.workflow(perform))
      // The clock of this machine may be earlier than the end of the stored sleep.
      const { stuck } = yield* Effect.repeat(Effect.delay(queue.counts, 20), {
        until: ({ running, waiting }) => running + waiting === 0
      })
      assert.isUndefined(stuck)
    }).pipe(Effect.scoped)
)

it.live.each(partsAt(6))(
  "the workflows in the $name of a server at feature level $level keep their patches and their rules",
  ({ level, name }) =>
    Effect.gen(function*() {
      const queue = yield* open(level, `${name} patched`)
      assert.include(
        (yield* Effect.flip(queue.retry("completed"))).message,
        "has completed; to run all its steps again"
      )
      for (const id of ["before", "after"]) yield* queue.send(id, "delivered", "")
      yield* Effect.forkScoped(queue.workflow(withPatch(true)))
      assert.deepStrictEqual(yield* Effect.all([queue.result("before"), queue.result("after")]), ["bare", "wrapped"])
    }).pipe(Effect.scoped)
)
