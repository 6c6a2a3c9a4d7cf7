/** A queue in a program that is one of Titan's servers, for the comparison with BullMQ. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import { KeyValueClient } from "../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../src/server/Server.ts"
import type { Job, Queue } from "./jobs.ts"

/** The server of a program. */
export interface Member {
  readonly id: string
  readonly peers: Readonly<Record<string, string>>
  readonly directory: string
}

export const make = Effect.fnUntraced(function*(member: Member) {
  const store = yield* Layer.build(Server.layer({ ...member, client: { deadlineMs: 20_000 } }))
  const jobs = yield* Effect.provideService(
    JobQueue.make<Job, void>({ name: "bench" }),
    KeyValueClient,
    Context.get(store, KeyValueClient)
  )
  return {
    add: (job) => jobs.add(job),
    work: (concurrency, run) =>
      Effect.asVoid(Effect.forkScoped(jobs.work((job) => Effect.sync(() => run(job)), { concurrency })))
  } satisfies Queue
})
