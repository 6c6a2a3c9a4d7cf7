/** Work that happens once a minute. Each kind runs for ever, and runs `done` after each event. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import type { LayerOptions } from "../../../src/testing/TestCluster.ts"
import { databases } from "./uses.ts"

export interface Periodic {
  readonly options?: LayerOptions
  readonly run: (done: Effect.Effect<void>) => Effect.Effect<unknown, unknown, KeyValueClient | RaftClient>
}

const minutely = <E, R>(event: Effect.Effect<unknown, E, R>, done: Effect.Effect<void>) =>
  Effect.repeat(Effect.andThen(event, done), Schedule.spaced("1 minute"))

const makeQueue = JobQueue.make({ name: "sweeps", payload: Schema.String })

export const periodic = {
  "put": { run: (done) => minutely(Effect.flatMap(KeyValueClient, (store) => store.put("key", "value")), done) },
  "lock": { run: (done) => minutely(Lock.withLock("sweep", () => Effect.void), done) },
  "cron job": { run: (done) => CronJob.run("sweep", "* * * * *", () => done) },
  "scheduled job": {
    run: Effect.fnUntraced(function*(done) {
      const queue = yield* makeQueue
      yield* queue.schedule("sweep", "* * * * *", "")
      return yield* queue.work(() => done)
    })
  },
  "delayed job": {
    run: Effect.fnUntraced(function*(done) {
      const queue = yield* makeQueue
      yield* queue.add("")
      return yield* queue.work(() => Effect.andThen(queue.add("", { delay: "1 minute" }), done))
    })
  },
  "insert": {
    options: { databases },
    run: Effect.fnUntraced(function*(done) {
      const shop = Database.make(yield* RaftClient, "shop")
      return yield* minutely(shop.run("insert into rows values ('sweep', unixepoch())"), done)
    })
  }
} satisfies Record<string, Periodic>
