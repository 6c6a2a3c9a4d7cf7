/**
 * A workload for a user's state machine, which comes from `StateMachine.make` or is a plain object.
 * The expected answers come from the machine's own reducer, applied to the log in order.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as Equal from "effect/Equal"
import { format } from "effect/Formatter"
import * as Layer from "effect/Layer"
import type { LogIndex } from "../../domain/Entry.ts"
import { SettingsError } from "../../services/errors/RaftErrors.ts"
import { elapsedIn, withKeyOf, withoutKey } from "../../services/machine/encoding/KeyEntries.ts"
import * as TimeEntries from "../../services/machine/encoding/TimeEntries.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as StateMachine from "../../services/StateMachine.ts"
import { nearest } from "../../support/KnownOptions.ts"
import type { Draws } from "../Draws.ts"
import { keyIn } from "../history/KeptReplies.ts"
import * as LogOrder from "../history/LogOrder.ts"
import type { Outcome } from "../history/Outcome.ts"
import { replay } from "../history/Replay.ts"
import { Calls } from "../picture/Calls.ts"
import { type Invariant, withInvariant } from "../rules/StateInvariants.ts"
import { machineOf, newestOf, type TestedMachine } from "../rules/TestedMachine.ts"
import { lineOf } from "../Values.ts"
import { type Client, drawMode, type RequestTarget } from "./Clients.ts"
import type { RequestFailure } from "./SessionClient.ts"
import { Subscribers } from "./Subscribers.ts"
import type { Session, Workload } from "./Workload.ts"

/**
 * The requests that the clients make, and your own rules for the state.
 *
 * @category options
 * @since 0.1.0
 */
export interface WorkloadOptions<C, R, Q, A, S = unknown> {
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
}

/**
 * The length of the request number that this workload puts in front of every command. The number
 * lets the checks match each log entry with its request. If a command has an idempotency key, the
 * key still comes first, because the leader looks for it there.
 */
const tagBytes = 8

const tagged = (id: number, bytes: Uint8Array): Uint8Array => {
  const command = withoutKey(bytes)
  const all = new Uint8Array(tagBytes + command.length)
  new DataView(all.buffer).setFloat64(0, id)
  all.set(command, tagBytes)
  return withKeyOf(bytes, all)
}

/**
 * Returns true if a command has a request number. The entries that the leader appends by itself
 * have none. They begin with the byte 0, and an encoded request number never does.
 */
const isTagged = (bytes: Uint8Array): boolean => withoutKey(bytes)[0] !== 0

const untagged = (bytes: Uint8Array): Uint8Array =>
  isTagged(bytes) ? withKeyOf(bytes, withoutKey(bytes).subarray(tagBytes)) : bytes

const decodeId = (bytes: Uint8Array): number => new DataView(bytes.buffer, bytes.byteOffset).getFloat64(0)

/**
 * Wraps a machine so that `saw` is called for the entries that carry the leader's time. `untagging`
 * reports only the clients' commands, so it doesn't cover those entries.
 */
const reportingTimes = (
  machine: Layer.Layer<StateMachine.StateMachine>,
  saw: (applied: LogOrder.Applied) => void
): Layer.Layer<StateMachine.StateMachine> =>
  StateMachine.around(machine, {
    apply: (next, commands) => {
      for (const { command, index, term } of commands) {
        const timeMs = TimeEntries.decode(command)
        const elapsedMs = elapsedIn(command)
        if ((timeMs ?? elapsedMs) !== undefined) saw({ index, term, id: 0, timeMs, elapsedMs })
      }
      return next
    }
  })

/**
 * Removes the request numbers before the user's machine sees the commands. Calls `saw` for every
 * command that a node applies. The wrapper drops the machine's property `timelines`. With it, the
 * leader would append a command that sets the cluster's timeline id, and that command has no
 * request number.
 */
const untagging = (
  machine: Layer.Layer<StateMachine.StateMachine>,
  saw: (applied: LogOrder.Applied) => void
): Layer.Layer<StateMachine.StateMachine> =>
  Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (whole) => {
      const { inspect, timelines: _, ...inner } = whole
      return StateMachine.StateMachine.of({
        ...inner,
        ...(inspect === undefined
          ? {}
          : { inspect: { ...inspect, command: (command) => inspect.command(untagged(command)) } }),
        apply: (commands) =>
          Effect.suspend(() => {
            for (const { command, index, term } of commands) {
              if (isTagged(command)) saw({ index, term, id: decodeId(withoutKey(command)), key: keyIn(command) })
            }
            return inner.apply(commands.map((one) => ({ ...one, command: untagged(one.command) })))
          })
      })
    })
  ).pipe(Layer.provide(reportingTimes(machine, saw)))

/** The most queries that are used to compare the state machines of two nodes. */
const probesMax = 20

/**
 * The fewest queries that are used to compare two state machines. If the clients have made fewer,
 * more are drawn, which may repeat each other.
 */
const probesMin = 5

/**
 * Returns a function that gives typed access to `machine` for one request. It puts the request's
 * `id` in front of each command.
 */
const accessing = <S, C, R, Q, A>(machine: StateMachine.Machine<S, C, R, Q, A>) => (asked: RequestTarget, id: number) =>
  machine.on<RequestFailure, RequestFailure, RequestFailure>({
    ...asked,
    propose: (bytes) => asked.propose(tagged(id, bytes))
  })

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
  command: true,
  query: true,
  isSame: true,
  isRefusal: true,
  invariant: true,
  subscribes: true
} as const

const textOf = <C, Q>(request: LogOrder.Request<C, Q>): string =>
  request._tag === "Query" ? `read ${lineOf(request.query)}` : lineOf(request.command)

const makeSession = <S, C, R, Q, A>(
  machine: StateMachine.Machine<S, C, R, Q, A>,
  options: WorkloadOptions<C, R, Q, A, S>,
  { draws, nowNs }: { readonly draws: Draws; readonly nowNs: () => number }
): Session => {
  const { isRefusal, isSame = Equal.equals } = options
  const calls = new Calls()
  const history: Array<LogOrder.Recorded<C, R, Q, A>> = []
  const probes = new Map<string, Q>()
  const log = new Map<LogIndex, LogOrder.Applied>()
  const commands = new Map<number, C>()
  const stale: Array<LogOrder.StaleRead<Q, A>> = []
  let requests = 0
  const { reducer } = machine
  const ordered = () => [...log.values()].toSorted((a, b) => a.index - b.index)
  const replayed = () => replay(reducer, ordered(), commands)
  const subscribers = options.subscribes ? new Subscribers(machine, options.query(draws), replayed, isSame) : undefined
  const accessTo = accessing(machine)

  /** A read that may be stale is not part of the history. Its answer is checked separately. */
  const readStale = Effect.fnUntraced(function*(client: Client, query: Q) {
    const outcome = yield* client.ask((asked) => accessTo(asked, 0).readStale(query))
    if (outcome._tag === "Done") stale.push({ query, ...outcome.value })
    return outcome
  })

  const request = Effect.fnUntraced(function*(client: Client, isRead: boolean) {
    const asks: LogOrder.Request<C, Q> = isRead
      ? { _tag: "Query", query: options.query(client.draws) }
      : { _tag: "Command", command: options.command(client.draws) }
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
    const endNs = ended(outcome, nowNs())
    const end = outcome._tag === "Unknown" ? undefined : endNs
    history.push({ id, client: client.number, request: asks, outcome, call, return: end })
    return outcome
  })

  return {
    stateMachine: untagging(machine.layer, (applied) => log.set(applied.index, applied)),
    request,
    contents: ({ query }) => {
      // Draw more queries if the clients made too few, so that there is always something to
      // compare.
      while (probes.size < probesMin) probes.set(`drawn ${probes.size}`, options.query(draws))
      return answersOf(machine, query, probes.values())
    },
    subscribe: subscribers?.start,
    findings: () => [
      ...LogOrder.check({ reducer, commands, log: ordered(), history, stale, isSame, isRefusal, format }),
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
  // Reject a misspelt `invariant`, which would silently check nothing. Other unknown properties are
  // allowed.
  const alike = Object.entries(options).filter(([name]) => nearest(name, ["invariant", "rules"]) !== undefined)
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
