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
import { type ProposeError, RaftClient, type ReadError } from "../services/RaftClient.ts"
import { untilAnswered, waitWarning } from "../services/retries/Retry.ts"
import { StartBarrier } from "../services/retries/StartBarrier.ts"
import type { Emitted, EventOptions, Positioned, ReadOptions } from "../services/StateMachine.ts"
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

/**
 * Returns the definition that this program's own server has, for a client that was given none.
 * Returns `undefined` for version 1, which needs none.
 */
const definitionIn = (served: Served, name: string): PlainMachine.PlainMachine | "UnknownVersion" | undefined => {
  const machine = served !== undefined && Object.hasOwn(served, name) ? served[name] : undefined
  if (machine === undefined) return "UnknownVersion"
  return (machine.version ?? 1) > 1 ? machine : undefined
}

/** Returns a function that makes clients of machines. `run` must use the same `runtime`. */
export const make = (
  { followStarted, iterate, run }: Pick<Promises, "followStarted" | "iterate" | "run">,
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
    const machine = Effect.map(
      Effect.promise(() => runtime.context()),
      (context) =>
        withStarts<M>(
          PlainMachine.on<M, ProposeError, ReadError>(Context.get(context, RaftClient), name, used),
          starts
        )
    )
    return {
      propose: (command, options) =>
        run(onlySignal(() => Effect.flatMap(machine, ({ propose }) => propose(command)), "propose"), options),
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
