/** Lets work run beside the nodes that share a process with a client, while one of them leads. */
import type * as Effect from "effect/Effect"
import type { RaftNode } from "../node/NodeService.ts"

/** Runs `work` on each node for as long as that node leads. */
export type WhileLeading = <R>(
  work: (node: RaftNode["Service"]) => Effect.Effect<void, never, R>
) => Effect.Effect<never, never, R>

/** A member, so that a copy of the client keeps it. A program may load two copies of Titan. */
const key = Symbol.for("titan/client/LocalNodes")

export const attach = <C extends object>(client: C, whileLeading: WhileLeading): C =>
  Object.assign(client, { [key]: whileLeading })

export const attachNode = <C extends object>(client: C, node: RaftNode["Service"]): C =>
  attach(client, (work) => node.whileLeading(() => work(node)))

/** Returns `undefined` for the client of a remote program. */
export const find = (client: object): WhileLeading | undefined => Reflect.get(client, key)
