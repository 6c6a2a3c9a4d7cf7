/** Lets work run beside the nodes that share a process with a client, while one of them leads. */
import type * as Effect from "effect/Effect"
import type { RaftNode } from "../node/NodeService.ts"

/** Starts `work` whenever a node begins to lead, and interrupts it when that node no longer does. */
export type WhileLeading = <R>(
  work: (node: RaftNode["Service"]) => Effect.Effect<void, never, R>
) => Effect.Effect<never, never, R>

/** A member, so that a copy of the client keeps it. Registered, as a program may load two Titans. */
const key = Symbol.for("titan/client/LocalNodes")

export const attach = <C extends object>(client: C, whileLeading: WhileLeading): C =>
  Object.assign(client, { [key]: whileLeading })

export const attachNode = <C extends object>(client: C, node: RaftNode["Service"]): C =>
  attach(client, (work) => node.whileLeading(() => work(node)))

/** Returns `undefined` for the client of a remote program. */
export const find = (client: object): WhileLeading | undefined => Reflect.get(client, key)
