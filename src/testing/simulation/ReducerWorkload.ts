/**
 * A workload for a user's state machine, which comes from `StateMachine.make` or is a plain object.
 * The expected answers come from the machine's own reducer, applied to the log in order.
 *
 * @since 0.1.0
 */
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import { format } from "effect/Formatter"
import * as Layer from "effect/Layer"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as StateMachine from "../../services/StateMachine.ts"
import { nearest } from "../../support/KnownOptions.ts"
import type { Draws } from "../Draws.ts"
import * as LogOrder from "../history/LogOrder.ts"
import type { Outcome } from "../history/Outcome.ts"
import { type OnRun, replay } from "../history/Replay.ts"
import { RequestMatching, withoutIndex } from "../history/RequestMatching.ts"
import { Calls } from "../picture/Calls.ts"
import { type Invariant, withInvariant } from "../rules/StateInvariants.ts"
import { machineOf, newestOf, type TestedMachine } from "../rules/TestedMachine.ts"
import { lineOf } from "../Values.ts"
import { type Client, drawMode, type RequestTarget } from "./Clients.ts"
import { allowingPacks } from "./PackingClient.ts"
import type { RequestFailure } from "./SessionClient.ts"
import * as Setup from "./Setup.ts"
import { Subscribers } from "./Subscribers.ts"
import type { Session, Workload } from "./Workload.ts"

/**
 * The requests that the clients make, and your own rules for the state.
 *
 * @category options
 * @since 0.1.0
 */
export interface WorkloadOptions<C, R, Q, A, S = unknown> {
  /**
   * Commands that prepare the state, for example by opening and funding accounts. Each run sends
   * them in order before its faults begin, and fails if one of them does.
   */
  readonly setup?: ReadonlyArray<NoInfer<C>> | undefined
  readonly command: (draws: Draws) => C
  readonly query: (draws: Draws) => Q
  /**
   * Compares an answer with the expected one. Default: `Equal.equals`, which compares structures.
   */
  readonly isSame?: (answer: R | A, expected: R | A) => boolean
  /**
   * A rule that must hold after every command, or several rules by their names. Without one, a
   * simulation can't find a wrong `apply`, because the expected answers come from the same `apply`.
   */
  readonly invariant?: Invariant<NoInfer<S>, NoInfer<C>, NoInfer<R>> | undefined
  /**
   * Returns true for a `TypeError` or `ReferenceError` that refuses a command on purpose. By
   * default, these two count as bugs.
   */
  readonly isRefusal?: ((error: Error) => boolean) | undefined
  /**
   * If true, the run also subscribes to the machine's `events` and watches one query, and compares
   * what both deliver with the log. Default false.
   */
  readonly subscribes?: boolean | undefined
  /** @internal */
  readonly onRun?: OnRun | undefined
}

/**
 * Shows each applied entry to `matching`, which adds the entry's index to the reply. The commands
 * stay as they are, so the servers check and run them as in production.
 */
const recording = (
  machine: Layer.Layer<StateMachine.StateMachine>,
  matching: RequestMatching
): Layer.Layer<StateMachine.StateMachine> => {
  const recorded = StateMachine.around(machine, {
    apply: (next, commands) =>
      Effect.map(next, (replies) => Arr.zipWith(commands, replies, (one, reply) => matching.applied(one, reply)))
  })
  const inspected = Effect.map(StateMachine.StateMachine, (inner) => {
    const { inspect } = inner
    if (inspect === undefined) return inner
    return { ...inner, inspect: { ...inspect, result: (reply: Uint8Array) => inspect.result?.(withoutIndex(reply)) } }
  })
  return Layer.provide(Layer.effect(StateMachine.StateMachine, inspected), recorded)
}

/** The most queries that are used to compare the state machines of two nodes. */
const probesMax = 20

/**
 * The fewest queries that are used to compare two state machines. If the clients have made fewer,
 * more are drawn, which may repeat each other.
 */
const probesMin = 5

/** Returns typed access to `machine` for the request `id`, whose command `matching` gets to see. */
const accessing = <S, C, R, Q, A>(machine: StateMachine.Machine<S, C, R, Q, A>, matching: RequestMatching) => {
  const on = allowingPacks(machine)
  return (asked: RequestTarget, id: number) =>
    on<RequestFailure, RequestFailure, RequestFailure>({
      ...asked,
      propose: (bytes) => Effect.map(asked.propose(bytes), matching.sent(id, bytes))
    })
}

/** Returns the answers of one node's state machine, as text. */
const answersOf = <S, C, R, Q, A>(
  machine: StateMachine.Machine<S, C, R, Q, A>,
  query: StateMachine.StateMachine["Service"]["query"],
  probes: Iterable<Q>
): Effect.Effect<string> => {
  const local = machine.on({ propose: () => Effect.never, read: query })
  // A query may throw, for example at an unknown key. It must then do so on every node.
  const answerTo = (probe: Q) =>
    Effect.catch(
      local.read(probe),
      (error) => error.reason === "Failed" ? Effect.succeed(error.message) : Effect.die(error)
    )
  return Effect.map(Effect.forEach(probes, answerTo), (all) => format(all))
}

const workloadNames = {
  setup: true,
  command: true,
  query: true,
  isSame: true,
  isRefusal: true,
  invariant: true,
  subscribes: true
} as const

const textOf = <C, Q>(request: LogOrder.Request<C, Q>): string =>
  request._tag === "Query" ? `read ${lineOf(request.query)}` : lineOf(request.command)

const drawRequest = <C, Q>(
  options: Pick<WorkloadOptions<C, unknown, Q, unknown>, "command" | "query">,
  draws: Draws,
  isRead: boolean
): LogOrder.Request<C, Q> =>
  isRead ? { _tag: "Query", query: options.query(draws) } : { _tag: "Command", command: options.command(draws) }

const makeSession = <S, C, R, Q, A>(
  machine: StateMachine.Machine<S, C, R, Q, A>,
  options: WorkloadOptions<C, R, Q, A, S>,
  { completeUpTo, draws, nowNs }: Parameters<Workload["start"]>[0]
): Session => {
  const calls = new Calls()
  const history: Array<LogOrder.Recorded<C, R, Q, A>> = []
  const probes = new Map<string, Q>()
  const matching = new RequestMatching()
  const commands = new Map<number, C>()
  const stale: Array<LogOrder.StaleRead<Q, A>> = []
  let requests = 0
  const { reducer } = machine
  const { isRefusal, isSame = Equal.equals, onRun } = options
  const judging = { reducer, isSame, isRefusal, format, onRun, completeUpTo }
  const replayed = () => replay(reducer, matching.log(), commands)
  const subscribers = options.subscribes ? new Subscribers(machine, options.query(draws), replayed, isSame) : undefined
  const accessTo = accessing(machine, matching)

  /** A read that may be stale is not part of the history. Its answer is checked separately. */
  const readStale = Effect.fnUntraced(function*(client: Client, query: Q) {
    const outcome = yield* client.ask((asked) => accessTo(asked, 0).readStale(query))
    if (outcome._tag === "Done") stale.push({ query, ...outcome.value })
    return outcome
  })

  const send = Effect.fnUntraced(function*(client: Client, asks: LogOrder.Request<C, Q>) {
    if (asks._tag === "Query" && probes.size < probesMax) probes.set(format(asks.query), asks.query)
    const mode = asks._tag === "Query" ? drawMode(client.draws) : "linearizable"
    if (asks._tag === "Query" && mode === "stale") return yield* readStale(client, asks.query)
    const consistency = mode === "stale" ? "linearizable" : mode
    const id = ++requests
    if (asks._tag === "Command") commands.set(id, asks.command)
    const call = nowNs()
    const ended = calls.begin(client.number, call, () => ({ text: textOf(asks) }))
    const outcome = yield* client.ask((asked): Effect.Effect<R | A, RequestFailure> => {
      const access = accessTo(asked, id)
      return asks._tag === "Query" ? access.read(asks.query, { consistency }) : access.propose(asks.command)
    })
    matching.ended(id, outcome)
    const endNs = ended(outcome, nowNs())
    const end = outcome._tag === "Unknown" ? undefined : endNs
    history.push({ id, client: client.number, request: asks, outcome, call, return: end })
    return outcome
  })

  return {
    stateMachine: recording(machine.layer, matching),
    allowsPacks: true,
    setup: Setup.stepsOf(options.setup, (client, command) => send(client, { _tag: "Command", command })),
    request: (client, isRead) => Effect.suspend(() => send(client, drawRequest(options, client.draws, isRead))),
    contents: ({ query }) => {
      // Draw more queries if the clients made too few, so that there is something to compare.
      while (probes.size < probesMin) probes.set(`drawn ${probes.size}`, options.query(draws))
      return answersOf(machine, query, probes.values())
    },
    subscribe: subscribers?.start,
    findings: () => [
      ...LogOrder.check({ ...judging, commands, log: matching.log(), history, stale }),
      ...subscribers?.findings() ?? []
    ],
    counts: () => countOutcomes(history.map(({ outcome }) => outcome._tag)),
    history: () => history.map((recorded) => JSON.stringify(traceLine(recorded)) + "\n").join(""),
    calls: calls.recorded
  }
}

const countOutcomes = (tags: ReadonlyArray<Outcome<unknown>["_tag"]>) => ({
  done: tags.filter((tag) => tag === "Done").length,
  notApplied: tags.filter((tag) => tag === "NotApplied").length,
  unknown: tags.filter((tag) => tag === "Unknown").length
})

const traceLine = <C, R, Q, A>({ call, client, outcome, request, return: end }: LogOrder.Recorded<C, R, Q, A>) => ({
  client,
  op: request._tag === "Query" ? "read" : "propose",
  key: null,
  value: format(request._tag === "Query" ? request.query : request.command),
  expected: null,
  ok: outcome._tag === "Done" ? true : outcome._tag === "Unknown" ? null : false,
  output: outcome._tag === "Done" ? format(outcome.value) : null,
  call,
  return: end ?? null
})

/**
 * Returns a workload whose clients send the commands and queries that `options` draws to the
 * machine `tested`.
 *
 * **When to use**
 *
 * Use it with `Run.run` and `Simulation.hunt`, which show more of a run than `Simulation.check`
 * does.
 *
 * **Example** (Counting the answered commands of a run)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 * import { ReducerWorkload, Simulation } from "titan-raft/testing"
 *
 * const Counter = StateMachine.make({
 *   command: Schema.Int,
 *   result: Schema.Number,
 *   query: Schema.Void,
 *   answer: Schema.Number,
 *   state: Schema.Number,
 *   initial: 0,
 *   apply: (total, add) => ({ state: total + add, result: total + add }),
 *   respond: (total) => total
 * })
 *
 * const workload = ReducerWorkload.workloadOf(Counter, {
 *   command: (draws) => draws.between(1, 9),
 *   query: () => undefined
 * })
 * const { totals } = Simulation.hunt(workload, { seeds: [1], overrides: { size: 1, faultyMs: 100 } })
 *
 * totals.done > 0 // => true
 * ```
 *
 * @see `Simulation.check`, which makes one by itself
 * @category constructors
 * @since 0.1.0
 */
export const workloadOf = <S, C, R, Q, A>(
  tested: TestedMachine<S, C, R, Q, A>,
  options: WorkloadOptions<C, R, Q, A, S>
): Workload => {
  // Reject a misspelt `invariant` or `setup`, which would silently do nothing. Other unknown
  // properties are allowed.
  const alike = Object.entries(options).filter(([name]) => nearest(name, ["invariant", "rules", "setup"]) !== undefined)
  KnownOptions.check<object>(Object.fromEntries(alike), workloadNames, "a workload")
  for (const name of ["command", "query"] as const) {
    if (typeof options[name] === "function") continue
    throw new SettingsError({
      message: `a workload needs the function ${name}, such as (draws) => draws.between(1, 9)`
    })
  }
  const machine = newestOf(machineOf(tested))
  const { invariant } = options
  const checked = invariant === undefined ? machine : { ...machine, layer: withInvariant(machine, invariant) }
  return { start: (parts) => makeSession(checked, options, parts) }
}
