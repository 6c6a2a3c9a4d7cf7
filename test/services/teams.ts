/** A cluster in simulated time that teams share. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as GuardedNode from "../../src/layers/teams/GuardedNode.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import type { Options } from "../../src/testing/TestCluster.ts"
import { leaderOf, settled } from "./cluster.ts"

export const holderOf = (name: string): GuardedNode.Holder => ({
  name,
  role: "write",
  rights: [{ role: "write", kind: "prefix", name: `${name}/`, isPrefix: true }]
})

/** A machine without state that permits everything. It answers a command with its index. */
export const openMachine = (own: Partial<StateMachine["Service"]> = {}): Layer.Layer<StateMachine> =>
  Layer.succeed(StateMachine, {
    apply: (commands) => Effect.succeed(commands.map(({ index }) => new TextEncoder().encode(String(index)))),
    query: (query) => Effect.succeed(query),
    snapshot: Effect.succeed(Stream.empty),
    restore: Stream.runDrain,
    subscribe: () => Stream.concat(Stream.succeed(new Uint8Array()), Stream.never),
    nodeHooks: { permit: (_, request) => request },
    levels: { supported: 3, neededFor: () => 0 },
    ...own
  })

export const withTeams = Effect.fnUntraced(function*(options: Partial<Options> = {}) {
  const cluster = yield* settled({ stateMachine: openMachine(), ...options })
  const leader = yield* leaderOf(cluster)
  const as = (name: string, id: string = leader) => GuardedNode.make(cluster.node(id), () => holderOf(name))
  return { as, cluster, leader }
})

export const start = <A, E>(effect: Effect.Effect<A, E>) => Effect.forkChild(effect, { startImmediately: true })

/** Returns "ok", or the tag of the error. */
export const outcomeOf = (effect: Effect.Effect<unknown, { readonly _tag: string }>): Effect.Effect<string> =>
  Effect.match(effect, { onSuccess: () => "ok", onFailure: ({ _tag }) => _tag })

export const tally = (outcomes: ReadonlyArray<string>): Record<string, number> =>
  Object.fromEntries(Array.from(new Set(outcomes), (one) => [one, outcomes.filter((each) => each === one).length]))
