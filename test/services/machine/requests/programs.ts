import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Envelope from "../../../../src/services/machine/encoding/Envelope.ts"
import type * as StateMachine from "../../../../src/services/StateMachine.ts"
import type { Target } from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

export const run = TestCluster.whileTimePasses

export const refusalOf = <A, E>(request: Effect.Effect<A, E>): Effect.Effect<E, A> => Effect.flip(run(request))

export const take = <A, E>(stream: Stream.Stream<A, E>, count = 1): Effect.Effect<Array<A>, E> =>
  Stream.runCollect(Stream.take(stream, count))

type Program = Pick<StateMachine.Machine<never, never, never, never, never>, "layer">

/** One server whose machine can be replaced. With a name, the machine is beside the store. */
export const serving = Effect.fnUntraced(function*(first: Program, name: string | undefined) {
  const options = ({ layer }: Program) => name === undefined ? { stateMachine: layer } : { machines: { [name]: layer } }
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...options(first) })
  const node = () => cluster.node("n1")
  yield* TestClock.adjust("2 seconds")
  const session = yield* run(node().openSession)
  const { client } = cluster
  return {
    client,
    node,
    /** Sends no envelopes, like a client of version 0.3.0. */
    released: {
      propose: (bytes) => client.propose(Envelope.stripAddressed(bytes)),
      read: (bytes) => client.read(Envelope.stripAddressed(bytes)),
      subscribe: (bytes) => client.subscribe?.(Envelope.stripAddressed(bytes)) ?? Stream.empty
    } satisfies Target<unknown, unknown>,
    /** Sends every command with the same number, like a client that has got no reply. */
    repeating: {
      read: client.read,
      propose: (bytes: Uint8Array) => node().proposeInSession(bytes, { session, sequence: 1, firstUnanswered: 1 })
    },
    restartWith: (next: Program) => cluster.restartWith("n1", options(next)),
    deploy: Effect.fnUntraced(function*(next: Program, more: { readonly holdUpgrades?: boolean } = {}) {
      yield* run(node().takeSnapshot)
      yield* run(cluster.restartWith("n1", { ...options(next), ...more }))
      yield* TestClock.adjust("3 seconds")
    })
  }
})
