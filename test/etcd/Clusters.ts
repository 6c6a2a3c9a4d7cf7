/** Servers for tests with clients of etcd: a cluster of Titan and, for comparison, one of etcd. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as Tools from "../tools/Tools.ts"
import * as EtcdCluster from "./EtcdCluster.ts"
import * as TitanCluster from "./TitanCluster.ts"

type Cluster = Effect.Effect<ReadonlyArray<EtcdCluster.Member>>

/** The clusters start at their first use. */
export class Clusters extends Context.Service<Clusters, {
  readonly etcd: Cluster
  readonly titan: Cluster
  /** Creates an empty directory. */
  readonly directory: Effect.Effect<string>
}>()("titan/test/etcd/Clusters") {}

export const layer: Layer.Layer<Clusters> = Layer.effect(
  Clusters,
  Effect.gen(function*() {
    const scope = yield* Effect.scope
    const root = yield* Effect.acquireRelease(
      Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-etcd-"))),
      (path) => Effect.sync(() => rmSync(path, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 }))
    )
    const directory = Effect.sync(() => mkdtempSync(join(root, "run-")))
    // One after the other, so that both don't choose the same free ports.
    const turn = yield* Semaphore.make(1)
    const start = (make: typeof EtcdCluster.make) =>
      Effect.cached(turn.withPermits(1)(Scope.provide(Effect.flatMap(directory, make), scope)))
    return { etcd: yield* start(EtcdCluster.make), titan: yield* start(TitanCluster.make), directory }
  })
)

/** The clusters that can run here. Tests with etcd show that the tests themselves are right. */
export const present: ReadonlyArray<"titan" | "etcd"> = !Tools.isCi && Tools.isMissing("etcd")
  ? ["titan"]
  : ["titan", "etcd"]
