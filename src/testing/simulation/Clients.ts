/**
 * The clients of a simulated cluster: how they find a node, how long they wait, and what they know
 * about a request's outcome. The workload decides which requests they make (`Workload.ts`).
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../domain/NodeId.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import type { StaleTarget, Target } from "../../services/StateMachine.ts"
import { connect } from "../cluster/Connection.ts"
import type { Draws } from "../Draws.ts"
import type { Outcome } from "../history/Outcome.ts"
import type { TestCluster } from "../TestCluster.ts"
import type { RequestFailure } from "./SessionClient.ts"
import * as SessionClient from "./SessionClient.ts"
import type { Clients } from "./Swarm.ts"

/**
 * Anything that takes requests: one node, a client that finds the leader, or a client with a
 * session.
 */
export type RequestTarget = Target<RequestFailure, RequestFailure> & StaleTarget<RequestFailure>

/** The consistency of a read. All modes but `stale` are linearizable. */
export type ReadMode = RaftNode.Consistency | "stale"

/** Draws `linearizable` most often, because it is the default of clients. */
export const drawMode = (draws: Draws): ReadMode =>
  draws.pick(["linearizable", "linearizable", "linearizable", "lease", "lease", "follower", "follower", "stale"])

export interface Client {
  readonly number: number
  readonly draws: Draws
  /**
   * True if the request is part of a burst: many requests to the same node in the same instant. If
   * that node is a leader that is cut off, a burst makes its log diverge from the others.
   */
  readonly isBurst: boolean
  /** Makes a request, and waits for the answer until this client's time limit. */
  readonly ask: <A>(request: (asked: RequestTarget) => Effect.Effect<A, RequestFailure>) => Effect.Effect<Outcome<A>>
}

const notApplied: Outcome<never> = { _tag: "NotApplied" }
const unknown: Outcome<never> = { _tag: "Unknown" }

export const awaitOutcome = <A>(
  request: Effect.Effect<A, RequestFailure>,
  patienceMs: number
): Effect.Effect<Outcome<A>> =>
  request.pipe(
    Effect.match({
      onFailure: (error): Outcome<A> => error.outcome === "unknown" ? unknown : notApplied,
      onSuccess: (value): Outcome<A> => ({ _tag: "Done", value })
    }),
    Effect.timeoutOrElse({ duration: patienceMs, orElse: () => Effect.succeed(unknown) })
  )

/**
 * Chooses a node that is up: mostly the leader, sometimes any node that believes it leads (deposed
 * leaders too), sometimes any node.
 */
const chooseNode = Effect.fnUntraced(function*(cluster: TestCluster, draws: Draws) {
  const running = cluster.running()
  if (running.length === 0) return undefined
  const luck = draws.below(10)
  if (luck < 5) return (yield* cluster.leader) ?? draws.pick(running)
  if (luck < 8) {
    const leading = (yield* cluster.statuses).filter((status) => status.role === "Leader")
    if (leading.length > 0) return draws.pick(leading).id
  }
  return draws.pick(running)
})

/** How a client sends its requests: `ask` for single ones, and `burst` for many at once. */
interface Ways {
  readonly ask: Client["ask"]
  readonly burst: Effect.Effect<Client["ask"]>
  readonly burstRatio: number
}

export type Options = Clients & {
  readonly untilMs: number
  readonly nowMs: () => number
  /** The time that a client with a session waits if it does not give up early, in milliseconds. */
  readonly untilAnsweredMs: number
  readonly sessionCounts: SessionClient.Counts
  readonly needsNoEntry?: ((command: Uint8Array) => boolean) | undefined
}

/** Draws how long a client waits. It sometimes gives up early, and so never learns the outcome. */
export const drawPatience = (draws: Draws, patienceMs: number): number =>
  draws.happens(0.05) ? draws.between(1, 20) : patienceMs

const makeWays = Effect.fnUntraced(function*(
  cluster: TestCluster,
  options: Options,
  draws: Draws
): Effect.fn.Return<Ways, never, Scope.Scope> {
  const { burstRatio } = options
  const patienceMs = () => drawPatience(draws, options.patienceMs)
  const burst = Effect.map(chooseNode(cluster, draws), (id) => askNode(cluster, id, options.patienceMs))
  if (draws.happens(options.followingRatio)) {
    const endpoints = draws.shuffled(cluster.ids)
    const given = { endpoints, deadlineMs: options.patienceMs, attemptMs: 100, sessions: draws.happens(0.7) }
    const asked = yield* RaftClient.make(given, connect(cluster))
    return { burst, burstRatio, ask: (request) => awaitOutcome(request(asked), patienceMs()) }
  }
  return {
    burst,
    burstRatio,
    ask: (request) => Effect.flatMap(chooseNode(cluster, draws), (id) => askNode(cluster, id, patienceMs())(request))
  }
})

/**
 * Returns the `Ways` of a client with a session. Its commands go through the session, which retries
 * them. Each of its reads goes to one node.
 */
const makeWaysOfSession = (cluster: TestCluster, options: Options, draws: Draws): Ways => {
  const choose = chooseNode(cluster, draws)
  const { propose } = new SessionClient.SessionClient({
    cluster,
    draws,
    choose,
    attemptMs: draws.pick([20, 100, 300]),
    pauseMsMax: draws.pick([5, 50]),
    counts: options.sessionCounts,
    needsNoEntry: options.needsNoEntry
  })
  const through = (patienceMs: () => number): Client["ask"] => (request) =>
    Effect.flatMap(choose, (id) =>
      id !== undefined && cluster.running().includes(id)
        ? awaitOutcome(request({ ...cluster.node(id), propose }), patienceMs())
        : Effect.succeed(notApplied))
  return {
    ask: through(() => drawPatience(draws, options.untilAnsweredMs)),
    burst: Effect.succeed(through(() => options.patienceMs)),
    // Send fewer bursts in a session. A session retries its commands until they are answered, so
    // its bursts would fill the logs. Without a session, most bursts are simply refused.
    burstRatio: options.burstRatio / 4
  }
}

/**
 * Returns an `ask` that sends requests only to node `id`. If that node is down, the outcome is
 * `NotApplied`.
 */
export const askNode = (cluster: TestCluster, id: NodeId | undefined, patienceMs: number): Client["ask"] => (request) =>
  Effect.suspend(() =>
    id !== undefined && cluster.running().includes(id)
      ? awaitOutcome(request(cluster.node(id)), patienceMs)
      : Effect.succeed(notApplied)
  )

/**
 * Runs the clients until `untilMs`. Each makes one request at a time. A client that does not know
 * the outcome of its request continues under a new client number, because the request may still be
 * pending, and a recorded history allows only one pending request per client.
 */
export const run = (
  cluster: TestCluster,
  options: Options,
  draws: Draws,
  request: (client: Client) => Effect.Effect<Outcome<unknown>>
): Effect.Effect<void> => {
  let numbers = 0
  const live = Effect.fnUntraced(function*({ ownDraws, ways }: { readonly ownDraws: Draws; readonly ways: Ways }) {
    const { ask, burst, burstRatio } = ways
    let number = ++numbers
    while (options.nowMs() < options.untilMs) {
      yield* Effect.sleep(ownDraws.between(1, options.pauseMsMax))
      if (ownDraws.happens(burstRatio)) {
        const asked = yield* burst
        const asking = Array.from({ length: options.burst }, () => ++numbers)
        const all = Effect.forEach(
          asking,
          (number) => request({ number, draws: ownDraws, isBurst: true, ask: asked }),
          { concurrency: "unbounded", discard: true }
        )
        // No client waits for the answers to a burst.
        yield* Effect.forkDetach(all)
        continue
      }
      const outcome = yield* request({ number, draws: ownDraws, isBurst: false, ask })
      if (outcome._tag === "Unknown") number = ++numbers
    }
  })
  return Effect.scoped(Effect.gen(function*() {
    let shared: Ways | undefined
    const all: Array<{ readonly ownDraws: Draws; readonly ways: Ways }> = []
    for (const [i, ownDraws] of Array.from({ length: options.count }, () => draws.fork()).entries()) {
      if (i % options.sessionShare === 0) {
        const hasSession = ownDraws.happens(options.sessionRatio)
        shared = hasSession ? makeWaysOfSession(cluster, options, ownDraws.fork()) : undefined
      }
      all.push({ ownDraws, ways: shared ?? (yield* makeWays(cluster, options, ownDraws)) })
    }
    yield* Effect.forEach(all, live, { concurrency: "unbounded", discard: true })
  }))
}
