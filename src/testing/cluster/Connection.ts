/** Connects a `RaftClient` to the nodes of a cluster in memory. The name of a node is its URL. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { NodeId } from "../../domain/NodeId.ts"
import * as RequestSizes from "../../layers/client-protocol/RequestSizes.ts"
import { ofNode } from "../../services/client/Connection.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import * as TestHooks from "../../services/time/TestHooks.ts"
import type { Process } from "./Process.ts"

/** Gives access to the nodes of a cluster that are up. */
export interface Nodes {
  /**
   * The processes of all nodes, including those that are down. If this is absent, a connection to a
   * paused node never breaks.
   */
  readonly processes?: ReadonlyMap<NodeId, Process>
  readonly running: () => ReadonlyArray<NodeId>
  readonly node: (id: NodeId) => RaftNode.RaftNode["Service"]
}

/**
 * Fails when the process has been paused for about two seconds. This imitates a real connection,
 * which probes its server and breaks if no answer comes.
 */
const silence = (
  process: Process | undefined,
  { pause }: TestHooks.TestHooks
): Effect.Effect<never, RaftClient.Lost> => {
  const isPaused = Effect.map(pause(1000), () => process?.isPaused === true)
  const pausedTwice = Effect.zipWith(isPaused, isPaused, (a, b) => a && b)
  return Effect.andThen(
    Effect.repeat(pausedTwice, { until: (is) => is }),
    Effect.fail(new RaftClient.Lost({ reason: "no answer to a probe" }))
  )
}

/** Connects to the node whose name is `url`. Fails with `Unreachable` while that node is down. */
export const connect = (nodes: Nodes, hooks = TestHooks.none): RaftClient.Connect => {
  const open = new WeakMap<object, RaftClient.Connection>()
  return (url) => {
    if (!nodes.running().includes(url)) {
      return Effect.fail(new RaftClient.Unreachable({ reason: `${url} is down` }))
    }
    const node = nodes.node(url)
    const connection = open.get(node) ?? RequestSizes.limited<RaftClient.Lost>({
      ...ofNode(node, (id) => id),
      subscribe: (request) =>
        Stream.interruptWhen(node.subscribe(request), silence(nodes.processes?.get(url), hooks)).pipe(
          // Yield, so that the message is delivered by the scheduler of the client's simulated
          // process. If the test has paused that process, the message then waits until it resumes.
          Stream.tap(() => Effect.yieldNow)
        )
    })
    open.set(node, connection)
    return Effect.succeed(connection)
  }
}
