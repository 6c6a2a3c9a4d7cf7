/** A lease whose revocation the leader has proposed, but not yet stored. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import { connect } from "../../../../src/promise.ts"
import * as Server from "../../../../src/server/Server.ts"
import { Storage } from "../../../../src/services/Storage.ts"
import { directory } from "../../../cli/titan.ts"
import { freePorts } from "../../../processes/LocalCluster.ts"
import { quietly } from "../../storageDirectory.ts"

it.live(
  "a renewal reports the end of a lease only after it is stored, with Effect and promises",
  () =>
    Effect.gen(function*() {
      const writable = Latch.makeUnsafe(true)
      const proposed = Latch.makeUnsafe()
      const stalling = Layer.effect(
        Storage,
        Effect.map(Storage, (disk) =>
          Storage.of({
            ...disk,
            persist: (write) => Effect.andThen(proposed.open, writable.whenOpen(disk.persist(write)))
          }))
      )
      const url = `http://127.0.0.1:${yield* freePorts(1)}`
      const server = yield* Layer.build(Server.layer({
        id: "n1",
        peers: { n1: url },
        directory: yield* directory,
        storage: (_, standard) => Layer.provide(stalling, standard)
      }))
      const { leases } = Context.get(server, KeyValueClient)
      const titan = connect({ endpoints: [url] })
      yield* Effect.addFinalizer(() => Effect.andThen(writable.open, Effect.promise(() => titan.close())))
      yield* Effect.promise(() => titan.get("k"))
      const lease = yield* leases.grant({ ttl: "1 second" })
      yield* Effect.all([writable.close, proposed.close, proposed.await])

      const renewals: ReadonlyArray<Effect.Effect<unknown, unknown>> = [
        Effect.flip(leases.keepAlive(lease)),
        Effect.promise(() => titan.leases.keepAlive(lease).catch((error: unknown) => error))
      ]
      yield* Effect.forkChild(Effect.delay(writable.open, 250))
      const answers = yield* Effect.forEach(
        renewals,
        (renewal) => Effect.map(renewal, (error) => ({ error, isEarly: !writable.isOpen() })),
        { concurrency: 2 }
      )
      assert.deepStrictEqual(answers.map(({ isEarly }) => isEarly), [false, false])
      for (const { error } of answers) assert.deepInclude(error, { _tag: "LeaseNotFound" })
    }).pipe(quietly),
  { tags: "slow" }
)
