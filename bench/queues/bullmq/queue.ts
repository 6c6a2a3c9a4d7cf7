/** A queue of BullMQ, for the comparison with Titan. */
import * as Effect from "effect/Effect"
import { createRequire } from "node:module"
import type { Job, Queue } from "../jobs.ts"

interface Closable {
  readonly close: () => Promise<void>
}

type Connected = { readonly connection: { readonly host: string; readonly port: number } }

/** The part of BullMQ that this module uses. The project compiles without the package. */
interface BullMQ {
  readonly Queue: new(name: string, options: Connected) => Closable & {
    readonly add: (name: string, data: Job, options: { readonly removeOnComplete: boolean }) => Promise<unknown>
  }
  readonly Worker: new(
    name: string,
    run: (job: { readonly data: Job }) => Promise<void>,
    options: Connected & { readonly concurrency: number }
  ) => Closable
}

const closing = <A extends Closable>(make: () => A) =>
  Effect.acquireRelease(Effect.sync(make), (opened) => Effect.promise(() => opened.close()))

export const make = Effect.fnUntraced(function*(port: number) {
  const bullmq: BullMQ = createRequire(import.meta.url)("bullmq")
  const connection = { host: "127.0.0.1", port }
  const jobs = yield* closing(() => new bullmq.Queue("bench", { connection }))
  return {
    // Titan keeps no data of completed jobs either.
    add: (job) => Effect.tryPromise(() => jobs.add("job", job, { removeOnComplete: true })),
    work: (workers, run) =>
      closing(() => new bullmq.Worker("bench", async ({ data }) => run(data), { connection, concurrency: workers }))
  } satisfies Queue
})
