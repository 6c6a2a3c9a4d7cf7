/**
 * Programs that share a cluster in simulated time. Each has its own client, as separate processes
 * do.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Scheduler from "effect/Scheduler"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { NoLeader, type RaftClient, type Unauthorized } from "../../../src/services/RaftClient.ts"
import { Process } from "../../../src/testing/cluster/Process.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

type Store = KeyValueClient.KeyValueClient["Service"]

/** Runs `effect` as a program with a client of its own. */
export const as = (store: Store) => <A, E, R>(effect: Effect.Effect<A, E, R | KeyValueClient.KeyValueClient>) =>
  Effect.provideService(effect, KeyValueClient.KeyValueClient, store) as Effect.Effect<
    A,
    E,
    Exclude<R, KeyValueClient.KeyValueClient>
  >

export const startServers = Effect.fnUntraced(function*(size: number) {
  const cluster = yield* TestCluster.make({ size, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("2 seconds")
  return { cluster, program: () => KeyValueClient.make(cluster.client) }
})

export const started = startServers(3)

/** A program whose network can be cut. Its requests then fail at the client's deadline. */
export const cuttable = (
  whole: RaftClient["Service"],
  failure: Effect.Effect<never, NoLeader | Unauthorized> = Effect.delay(
    Effect.fail(new NoLeader({ deadlineMs: 5000, attempts: [] })),
    5000
  )
) => {
  const network = { isCut: false }
  const whileConnected = <A, E>(request: Effect.Effect<A, E>): Effect.Effect<A, E | NoLeader | Unauthorized> =>
    Effect.suspend((): Effect.Effect<A, E | NoLeader | Unauthorized> => network.isCut ? failure : request)
  const client: typeof whole = {
    ...whole,
    propose: (command) => whileConnected(whole.propose(command)),
    read: (query, options) => whileConnected(whole.read(query, options))
  }
  return { client, network, store: KeyValueClient.make(client) }
}

/** Starts a process whose clock runs at its own rate, and which can be paused. */
export const startProcess = Effect.fnUntraced(function*(rate = 1) {
  const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: yield* Clock.Clock })
  process.setClockRate(rate)
  const run = <A, E, R>(effect: Effect.Effect<A, E, R>) =>
    Effect.forkChild(effect).pipe(
      Effect.provideService(Clock.Clock, process.clock),
      Effect.provideService(Scheduler.Scheduler, process)
    )
  return { process, run }
})

/** Returns the name of the error with which a write fails. */
export const outcomeOf = (write: Effect.Effect<unknown, { readonly _tag: string }>) =>
  Effect.match(write, { onFailure: ({ _tag }) => _tag, onSuccess: () => "applied" })
