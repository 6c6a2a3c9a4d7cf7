/**
 * Clients of the user's own state machines, which the servers run beside the key-value store. This
 * API is for programs without Effect.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as ManagedRuntime from "effect/ManagedRuntime"
import * as Stream from "effect/Stream"
import { isNodeId, nodeIdRule } from "../domain/NodeId.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import { SettingsError } from "../services/errors/RaftErrors.ts"
import * as PlainMachine from "../services/named-machines/PlainMachine.ts"
import type { BatchConsumerOptions } from "../services/procedures/Consumer.ts"
import { marking } from "../services/procedures/HandlerCommands.ts"
import { type ProposeError, RaftClient, type ReadError } from "../services/RaftClient.ts"
import { untilAnswered, waitWarning } from "../services/retries/Retry.ts"
import { StartBarrier } from "../services/retries/StartBarrier.ts"
import type { Emitted, EventOptions, Positioned, ReadOptions } from "../services/StateMachine.ts"
import * as Consumers from "./Consumers.ts"
import { forCaller } from "./Errors.ts"
import { type Abortable, onlySignal, type Promises, streamWithOnlySignal } from "./Runner.ts"

/**
 * A client that sends commands and queries to one state machine that the servers run.
 *
 * @category models
 * @since 0.2.0
 */
export interface MachineClient<M extends PlainMachine.PlainMachine = PlainMachine.PlainMachine> {
  /**
   * Resolves with the result of the machine's `apply` once a majority of the servers has the
   * command.
   */
  readonly propose: (command: PlainMachine.Command<M>, options?: Abortable) => Promise<PlainMachine.Result<M>>
  /**
   * Resolves with the answer of the machine's `query`. The answer reflects every `propose` that
   * resolved before this call.
   */
  readonly read: (
    question?: PlainMachine.Question<M>,
    options?: ReadOptions & Abortable
  ) => Promise<PlainMachine.Answer<M>>
  /**
   * Resolves with an answer and its position. Pass the position to `events` as `after` to get the
   * events that come after this answer.
   */
  readonly readWithPosition: (
    question?: PlainMachine.Question<M>,
    options?: Abortable
  ) => Promise<Positioned<PlainMachine.Answer<M>>>
  /**
   * Delivers the present answer of the machine's `query`, and then new answers as it changes. It
   * never delivers an older answer after a newer one.
   */
  readonly watch: (
    question?: PlainMachine.Question<M>,
    options?: Abortable
  ) => AsyncIterableIterator<PlainMachine.Answer<M>>
  /**
   * Delivers the machine's events from this call on, or those after the position `options.after`.
   * If events would be missing, the iterator rejects instead of skipping them.
   */
  readonly events: (options?: EventOptions & Abortable) => AsyncIterableIterator<Emitted<PlainMachine.Event<M>>>
  /**
   * Gives the machine's events to `handler` in batches, at least once and in order. Call it on
   * every server, with the client from `serve`; `handler` runs only on the leader. If it throws, it
   * gets the same batch again after a growing pause. The cluster stores under `name` how far this
   * consumer has got, and keeps all later events. The promise resolves when the client is closed.
   *
   * @since 0.8.0
   */
  readonly consume: (
    name: string,
    options: BatchConsumerOptions & Abortable,
    handler: Consumers.Handler<PlainMachine.Event<M>>
  ) => Promise<void>
}

/**
 * Makes `propose` wait until earlier calls of `events` have read the position at which their
 * subscriptions start. Otherwise, those subscriptions could miss the events of the proposed
 * command.
 */
const withStarts = <M extends PlainMachine.PlainMachine>(
  machine: ReturnType<typeof PlainMachine.on<M, ProposeError, ReadError>>,
  starts: StartBarrier
) => {
  // Reads the machine's present position, at which a new subscription starts. Servers that can't
  // serve subscriptions refuse this with `Malformed`. Ignore that refusal, because `propose` waits
  // for the position too, and commands must work on such servers.
  const present = Effect.catchTag(machine.position, "Malformed", () => Effect.undefined)
  return {
    ...machine,
    propose: starts.holding(present, machine.propose),
    startEvents: (options: EventOptions = {}) => {
      if (typeof options !== "object" || options === null || options.after !== undefined) {
        return Effect.succeed(machine.events(options))
      }
      return Effect.map(starts.begin(present), (start) => {
        const position = untilAnswered(start, waitWarning("a subscription"))
        return Stream.unwrap(Effect.map(position, (after) => machine.events({ ...options, after })))
      })
    }
  }
}

/** The machines that this program serves itself, if it has a server. */
export type Served = Readonly<Record<string, PlainMachine.PlainMachine>> | undefined

const servedAs = (served: Served, name: string): PlainMachine.PlainMachine | undefined =>
  served !== undefined && Object.hasOwn(served, name) ? served[name] : undefined

/**
 * Returns the definition that this program's own server has, for a client that was given none.
 * Returns `undefined` for version 1, which needs none.
 */
const definitionIn = (served: Served, name: string): PlainMachine.PlainMachine | "UnknownVersion" | undefined => {
  const machine = servedAs(served, name)
  if (machine === undefined) return "UnknownVersion"
  return (machine.version ?? 1) > 1 ? machine : undefined
}

/** Returns a function that makes clients of machines. `run` must use the same `runtime`. */
export const make = (
  { followStarted, iterate, run, untilSettled, workUntilClosed }: Promises,
  runtime: ManagedRuntime.ManagedRuntime<RaftClient, unknown>,
  served: Served
) => {
  const barriers = new Map<string, StartBarrier>()
  return <M extends PlainMachine.PlainMachine = PlainMachine.PlainMachine>(
    name: string,
    given?: M
  ): MachineClient<M> => {
    // Ignore a number, because `names.map(titan.machine)` passes the index as the second argument.
    const definition = typeof given === "number" ? undefined : given
    if (!isNodeId(name)) {
      throw forCaller(new SettingsError({ message: `machine ${JSON.stringify(name)}: a name has ${nodeIdRule}` }))
    }
    const problem = definition === undefined ? undefined : PlainMachine.problem(definition)
    if (problem !== undefined) throw forCaller(new SettingsError({ message: `machine ${name}: ${problem}` }))
    const used = definition ?? definitionIn(served, name) as M | "UnknownVersion" | undefined
    const starts = barriers.get(name) ?? new StartBarrier()
    barriers.set(name, starts)
    const client = Effect.map(Effect.promise(() => runtime.context()), Context.get(RaftClient))
    const on = (raft: RaftClient["Service"]) => PlainMachine.on<M, ProposeError, ReadError>(raft, name, used)
    const machine = Effect.map(client, (raft) => withStarts<M>(on(raft), starts))
    return {
      propose: (command, options) => {
        const proposed = Effect.flatMap(machine, ({ propose }) => propose(command))
        // A full backlog must not refuse the commands of the consumer that works it off.
        const exempted = () => Effect.flatMap(client, (raft) => on(marking(raft)).propose(command))
        const sent = Consumers.isInHandler() ? Effect.catchTag(proposed, "DiskFull", exempted) : proposed
        return run(onlySignal(() => sent, "propose"), options)
      },
      consume: (consumer, options, handler) =>
        workUntilClosed({ kind: "consumer", name: consumer }, (_, others = options) => {
          const parts = { machine: name, served: servedAs(served, name), name: consumer, handler, untilSettled }
          return Effect.flatMap(client, (raft) => Consumers.run({ ...parts, raft, options: others }))
        }, options),
      read: (question, options) =>
        run((_, others) => {
          const answer = Effect.flatMap(machine, ({ read }) => read(question, others))
          return Effect.andThen(refuseIf(Arguments.optionsNotNull(others)), answer)
        }, options),
      readWithPosition: (question, options) =>
        run(
          onlySignal(() => Effect.flatMap(machine, (on) => on.readWithPosition(question)), "readWithPosition"),
          options
        ),
      watch: (question, options) =>
        iterate(
          streamWithOnlySignal(() => Stream.unwrap(Effect.map(machine, ({ watch }) => watch(question))), "watch"),
          options
        ),
      events: (options) =>
        followStarted((others) => Effect.flatMap(machine, ({ startEvents }) => startEvents(others)), options)
    }
  }
}
