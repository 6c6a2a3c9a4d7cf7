/** Three server processes with the database `shop`, and a client. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { connect } from "../../src/promise.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

export const below = (max: number): number => Math.floor(Math.random() * max)

export const patiently = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.retry(effect, { schedule: Schedule.spaced(50), times: 600 })

export const startWith = Effect.fnUntraced(function*(flags: ReadonlyArray<string>) {
  const args = ["--database", "shop", ...LocalCluster.patient, ...flags]
  const cluster = yield* LocalCluster.make({ size: 3, root: yield* temporaryDirectory, args })
  yield* cluster.leader
  const titan = yield* Effect.acquireRelease(
    Effect.sync(() => connect({ endpoints: cluster.urls, deadlineMs: 60_000 })),
    (client) => Effect.promise(() => client.close())
  )
  return { cluster, titan, shop: titan.database("shop") }
})

export const start = startWith([])
