/**
 * The operator of a simulated queue: restarts and upgrades servers, and inspects them at the end.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { NodeId } from "../../../../../src/domain/NodeId.ts"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import type * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import type { Program } from "../../../../../src/testing/programs/Program.ts"
import type { Stage } from "../../../../../src/testing/programs/Stage.ts"
import { backupOf } from "../../ReplaceableServers.ts"
import { root } from "./history.ts"

export type Queue = JobQueue.JobQueue<string, string>

/** Repeats a request until it succeeds, and its answer is the wanted one. */
export const eventually = <A, E>(request: Effect.Effect<A, E>, isWanted: (answer: A) => boolean = () => true) =>
  Effect.retry(Effect.filterOrFail(request, isWanted), Schedule.spaced(400))

export const until = (isTrue: () => boolean, everyMs: number = 200): Effect.Effect<void> =>
  Effect.whileLoop({ while: () => !isTrue(), body: () => Effect.sleep(everyMs), step: () => {} })

/** Restarts a server with this version, from its log or from a snapshot. */
export const restart = Effect.fnUntraced(function*({ note, servers, troubles }: Stage, id: NodeId, isFromLog: boolean) {
  if (!isFromLog) yield* backupOf(servers, id)
  note(`${id} restarts with this version`)
  const end = troubles.begin("Unreachable")
  servers.earlier.delete(id)
  yield* servers.crash(id)
  yield* servers.start
  end()
})

/** Waits until only failed jobs are left, and returns their names. */
export const drain = Effect.fnUntraced(function*(program: Program, queue: Queue) {
  const counts = Effect.tap(queue.counts, (counts) => {
    program.waitsFor = `the end of all jobs: ${JSON.stringify(counts)}`
    return counts.isPaused ? queue.resume : Effect.void
  })
  yield* eventually(counts, ({ delayed, running, waiting }) => delayed + running + waiting === 0)
  return new Set((yield* eventually(Stream.runCollect(queue.jobs("failed")))).map(({ payload }) => payload))
})

/** Removes the records that don't expire soon, and waits until only keys that may stay are left. */
export const empty = Effect.fnUntraced(
  function*(
    program: Program,
    queues: Iterable<Queue>,
    mayStay: (key: string) => boolean,
    expires: (id: string) => boolean
  ) {
    for (const queue of queues) {
      yield* queue.removeFailed
      const records = yield* Stream.runCollect(queue.jobs("completed"))
      yield* Effect.forEach(
        records.filter(({ id }) => !expires(id)),
        ({ id }) => Effect.catchTag(queue.remove(id), "JobNotFound", () => Effect.void),
        { concurrency: "unbounded" }
      )
    }
    yield* eventually(program.store.range({ prefix: "_titan/" }, { keysOnly: true }), ({ items }) => {
      const left = items.map(({ key }) => key.replace(root, "")).filter((key) => !mayStay(key))
      program.waitsFor = `the deletion of ${left.join(", ")}`
      return left.length === 0
    })
  }
)

/** Returns all revisions of the keys below a prefix. */
export const history = Effect.fnUntraced(function*({ store }: Program, prefix: string) {
  yield* store.put(`${prefix}end`, "")
  const { revision } = yield* store.delete(`${prefix}end`)
  const parts = yield* store.watchRevisions({ prefix }, { from: 1 }).pipe(
    Stream.takeWhile((one) => one.revision < revision || one.changes.length === 0),
    Stream.runCollect
  )
  // A large revision arrives in several parts.
  const all: Array<KeyValueClient.Changes> = []
  for (const part of parts) {
    const before = all.at(-1)?.revision === part.revision ? all.pop() : undefined
    all.push({ ...part, changes: [...before?.changes ?? [], ...part.changes] })
  }
  return all
})

/** Compares the snapshots of all servers byte by byte. */
export const compareServers = Effect.fnUntraced(function*(stage: Stage, program: Program) {
  const { servers } = stage
  if (servers.members.length === 1) return
  program.waitsFor = "all servers to apply the log"
  const backups = yield* eventually(
    Effect.delay(Effect.forEach(servers.members, (id) => backupOf(servers, id)), 20),
    (all) => all.every((one) => one !== undefined && one.snapshot.last.index === all[0]?.snapshot.last.index)
  )
  const states = new Set(backups.map((backup) => Buffer.concat(backup?.content ?? []).toString("latin1")))
  if (states.size > 1) stage.fail("all servers have the same state", `${states.size} different snapshots`)
})
