/**
 * Lets simulated programs run the work that belongs on a leader, such as consumers of events. A
 * real program has a server of its own, but simulated programs share all nodes. So each node's
 * leader work is done by the first program that claims the node, until that program dies.
 */
import * as Effect from "effect/Effect"
import type { OnEachNode } from "../../services/client/LocalNodes.ts"
import type { Program } from "./Program.ts"
import type { Servers } from "./Servers.ts"

/**
 * While another program has claimed a node, a waiting program checks at this interval whether that
 * program has died.
 */
const pauseMs = 250

export const make = (servers: Servers): (program: Program) => OnEachNode => {
  const hosts = new WeakMap<object, Program>()
  const claim = (program: Program, node: object): Effect.Effect<void> =>
    Effect.suspend(() => {
      // A node that becomes the leader also starts the leader work of programs that have died.
      // Don't let a dead program claim the node. It would freeze in the middle of the work, and
      // never release the permits that it had taken on that node.
      if (program.isDead) return Effect.never
      const host = hosts.get(node) ?? program
      if (host !== program && !host.isDead) return Effect.delay(claim(program, node), pauseMs)
      hosts.set(node, program)
      return Effect.void
    })
  return (program) => (work) =>
    servers.onEachNode((node) =>
      work({
        ...node,
        whileLeading: (lead) => node.whileLeading((term) => Effect.flatMap(claim(program, node), () => lead(term)))
      })
    )
}
