/**
 * Programs without Effect on a store in simulated time.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as Promises from "../../src/promise/Runner.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

/** Returns a client that uses the clock of the test. */
export const program = (store: KeyValueClient.Service): Effect.Effect<Promises.Promises> =>
  Effect.map(Effect.context<never>(), (context) =>
    Promises.make(
      ManagedRuntime.make(Layer.succeedContext(Context.add(context, KeyValueClient.KeyValueClient, store)))
    ))

/** Waits for a promise while time passes. Returns the error of a promise that is rejected. */
export const settled = <A>(begin: () => Promise<A>) =>
  TestCluster.whileTimePasses(Effect.promise(() => begin().catch((error: unknown) => error as never)))
