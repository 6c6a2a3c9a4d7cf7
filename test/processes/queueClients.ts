/**
 * Clients of job queues from a built package: with `JobQueue`, or with Effect's `PersistedQueue` if
 * the package has nothing else.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import type * as Index from "../../src/index.ts"
import type * as Promises from "../../src/promise.ts"
import type { Version } from "./releases.ts"

/** Far above the time of a restart, so that a busy machine ends no request and no lease. */
export const patienceMs = 60_000

export interface QueueClient {
  readonly level: number
  readonly add: (queue: string, job: string) => Promise<unknown>
  /** Runs one job at a time, until the client closes. */
  readonly work: (queue: string, perform: (job: string) => unknown) => void
  readonly close: () => Promise<void>
}

const moduleOf = ({ directory }: Version, name: string) => import(pathToFileURL(join(directory, "dist", name)).href)

export const connect = async (version: Version, endpoints: ReadonlyArray<string>): Promise<Promises.TitanClient> => {
  const promises: typeof Promises = await moduleOf(version, "promise.js")
  return promises.connect({ endpoints, deadlineMs: patienceMs })
}

const withJobQueue = async (version: Version, endpoints: ReadonlyArray<string>): Promise<QueueClient> => {
  const titan = await connect(version, endpoints)
  return {
    level: version.level,
    add: (queue, job) => titan.queue(queue).add(job),
    work: (queue, perform) => void titan.queue<string>(queue).work(perform, { ttl: patienceMs }),
    close: () => titan.close()
  }
}

const withPersistedQueue = async (version: Version, endpoints: ReadonlyArray<string>): Promise<QueueClient> => {
  const { KeyValueClient, Persistence, RaftClientHttp }: typeof Index = await moduleOf(version, "index.js")
  const runtime = ManagedRuntime.make(PersistedQueue.layer.pipe(
    Layer.provide(Persistence.layerPersistedQueueStore({ ttl: patienceMs })),
    Layer.provide(KeyValueClient.KeyValueClient.layer),
    Layer.provide(RaftClientHttp.layer({ endpoints, deadlineMs: patienceMs }))
  ))
  const open = (name: string) => PersistedQueue.make({ name, schema: Schema.String })
  return {
    level: version.level,
    add: (queue, job) => runtime.runPromise(Effect.flatMap(open(queue), ({ offer }) => offer(job))),
    work: (queue, perform) =>
      void runtime.runFork(
        Effect.flatMap(
          open(queue),
          ({ take }) => Effect.forever(take((job) => Effect.promise(async () => perform(job))))
        )
      ),
    close: () => runtime.dispose()
  }
}

export const queueClient = (version: Version, endpoints: ReadonlyArray<string>): Promise<QueueClient> =>
  (version.level > 1 ? withJobQueue : withPersistedQueue)(version, endpoints)
