/**
 * Random flows against a model. Jobs fail and are removed, and servers restart from snapshots.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

interface Node extends JobQueue.ChildJob {
  readonly id: string
  readonly queue: "jobs" | "parts"
  readonly children: ReadonlyArray<Node>
}

const tree = Effect.fnUntraced(function*(id: string, levels: number): Effect.fn.Return<Node> {
  const ids = Array.from({ length: yield* Random.nextIntBetween(0, levels) }, (_, i) => `${id}/${i}`)
  return {
    id,
    payload: id,
    keep: 0,
    queue: (yield* Random.nextBoolean) ? "jobs" : "parts",
    group: (yield* Random.nextBoolean) ? "g" : undefined,
    delay: (yield* Random.nextBoolean) ? 300 : undefined,
    children: yield* Effect.forEach(ids, (child) => tree(child, levels - 1))
  }
})

const flat = (node: Node): ReadonlyArray<Node> => [node, ...node.children.flatMap(flat)]

/** Says what becomes of jobs if some keep failing, and an operator removes others. */
class Model {
  readonly failing = new Set<string>()
  readonly removed = new Set<string>()
  /** The result of each job that has completed. */
  readonly results = new Map<string, string>()

  /** Completes every job that can. Returns whether the parent of `node` is free of it. */
  advance(node: Node): boolean {
    if (this.removed.has(node.id) || this.results.has(node.id)) return true
    if (node.children.map((child) => this.advance(child)).includes(false) || this.failing.has(node.id)) return false
    // A parent fails for good if a child was removed.
    if (node.children.some(({ id }) => this.removed.has(id))) return false
    this.results.set(node.id, `${node.id}(${node.children.map(({ id }) => this.results.get(id)).join()})`)
    return true
  }

  stateOf({ children, id }: Node): JobQueue.JobState | undefined {
    if (this.removed.has(id) || this.results.has(id)) return undefined
    return children.some((child) => this.stateOf(child) !== undefined) ? "waiting" : "failed"
  }
}

const check = Effect.gen(function*() {
  const { cluster, queue, store } = yield* startQueues
  const queues = { jobs: yield* queue<string>(), parts: yield* queue<string>({ name: "parts" }) }
  const roots = yield* Effect.forEach(["a", "b", "c", "d", "e"], (id) => tree(id, 4))
  const model = new Model()
  const nodes = roots.flatMap(flat)
  const results = new Map<string, string>()
  for (const { id } of nodes) if ((yield* Random.next) < 0.3) model.failing.add(id)
  const perform = Effect.fnUntraced(function*(id: string, { children }: JobQueue.RunningJob) {
    if (model.failing.has(id)) return yield* Effect.fail(new JobQueue.Unrecoverable("no"))
    assert.isFalse(results.has(id))
    results.set(id, `${id}(${children.join()})`)
    return results.get(id) ?? ""
  })
  for (const one of Object.values(queues)) yield* inBackground(one.work(perform, { concurrency: 2 }))
  for (const { payload: _, queue, ...options } of roots) yield* run(queues[queue].add(options.id, options))
  for (let left = nodes; left.length > 0;) {
    yield* TestClock.adjust(yield* Random.nextIntBetween(0, 20))
    const leader = (yield* cluster.leader) ?? "n1"
    if (yield* Random.nextBoolean) yield* run(Effect.forEach(cluster.ids, (id) => cluster.node(id).takeSnapshot))
    yield* Effect.andThen(cluster.crash(leader), run(cluster.restart(leader)))
    yield* TestClock.adjust("4 seconds")
    for (const root of roots) model.advance(root)
    assert.deepStrictEqual(results, model.results)
    const jobs = yield* run(Effect.forEach(left, ({ id, queue }) => queues[queue].get(id), { concurrency: 16 }))
    assert.deepStrictEqual(jobs.map((job) => Option.getOrUndefined(job)?.state), left.map((one) => model.stateOf(one)))
    for (const job of jobs) if (Option.isSome(job)) assert.isDefined(job.value.error)
    left = left.filter((one) => model.stateOf(one) !== undefined)
    // Each flow gets one change, so that the model knows the state in which it meets the job.
    for (const root of roots) {
      const [chosen] = yield* Random.shuffle(flat(root).filter((one) => left.includes(one)))
      if (chosen === undefined) continue
      if (model.stateOf(chosen) === "failed" && (yield* Random.next) < 0.7) {
        model.failing.delete(chosen.id)
        yield* run(queues[chosen.queue].retry(chosen.id))
      } else {
        for (const { id } of flat(chosen)) model.removed.add(id)
        yield* run(queues[chosen.queue].remove(chosen.id))
      }
    }
  }
  const keys = (yield* run(Stream.runCollect(store.scan({ prefix: "_titan/" })))).map(({ key }) => key)
  assert.deepStrictEqual(keys.filter((key) => !/\/(workers|hosts|receiver)/.test(key)), [])
})

describe("random flows", () => {
  for (const seed of [1, 2, 3]) {
    it.effect(`end as the model says, and leave nothing (seed ${seed})`, () => Random.withSeed(check, seed), {
      tags: seed === 1 ? [] : ["long/seeds"]
    })
  }
})
