/**
 * Lets a program start work on each node in its own process, such as a consumer of events. A server
 * has one such node, and a test cluster has several.
 */
import * as Effect from "effect/Effect"
import type { RaftNode } from "../node/NodeService.ts"

/** Runs `work` for each node, for as long as that node runs. */
export type OnEachNode = <R>(
  work: (node: RaftNode["Service"]) => Effect.Effect<never, never, R>
) => Effect.Effect<never, never, R>

/**
 * The property of a client that holds its `OnEachNode`. A property survives `{ ...client }`, and a
 * registered symbol works even if a program loads two copies of Titan.
 */
const key = Symbol.for("titan/client/OnEachNode")

export const attach = <C extends object>(client: C, onEachNode: OnEachNode): C =>
  Object.assign(client, { [key]: onEachNode })

export const attachNode = <C extends object>(client: C, node: RaftNode["Service"]): C =>
  attach(client, (work) => Effect.suspend(() => work(node)))

/** Returns the client's `OnEachNode`, or `undefined` if its nodes are in other processes. */
export const find = (client: object): OnEachNode | undefined => Reflect.get(client, key)
