/** The state machines beside the store, for programs without Effect. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as ManagedRuntime from "effect/ManagedRuntime"
import { isNodeId, nodeIdRule } from "../domain/NodeId.ts"
import * as Arguments from "../layers/kv/Arguments.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import * as PlainMachine from "../services/named-machines/PlainMachine.ts"
import { type ProposeError, RaftClient, type ReadError } from "../services/RaftClient.ts"
import { SettingsError } from "../services/RaftErrors.ts"
import type { ReadOptions } from "../services/StateMachine.ts"
import { forCaller } from "./Errors.ts"
import { type Abortable, onlySignal, type Promises } from "./Runner.ts"

/**
 * Commands and questions to one state machine of the servers.
 *
 * @category models
 * @since 0.2.0
 */
export interface MachineClient<M extends PlainMachine.PlainMachine = PlainMachine.PlainMachine> {
  /** Resolves with the result of `apply` once a majority of the servers has the command. */
  readonly propose: (command: PlainMachine.Command<M>, options?: Abortable) => Promise<PlainMachine.Result<M>>
  /** Resolves with the answer of `query`, which knows all commands that have resolved before. */
  readonly read: (
    question?: PlainMachine.Question<M>,
    options?: ReadOptions & Abortable
  ) => Promise<PlainMachine.Answer<M>>
}

/** Returns a function that makes clients of machines. `run` must use the same `runtime`. */
export const make = (
  { run }: Pick<Promises, "run">,
  runtime: ManagedRuntime.ManagedRuntime<RaftClient, unknown>
) =>
<M extends PlainMachine.PlainMachine = PlainMachine.PlainMachine>(name: string): MachineClient<M> => {
  if (!isNodeId(name)) {
    throw forCaller(new SettingsError({ message: `machine ${JSON.stringify(name)}: a name has ${nodeIdRule}` }))
  }
  const machine = Effect.map(
    Effect.promise(() => runtime.context()),
    (context) => PlainMachine.on<M, ProposeError, ReadError>(Context.get(context, RaftClient), name)
  )
  return {
    propose: (command, options) =>
      run(onlySignal(() => Effect.flatMap(machine, ({ propose }) => propose(command)), "propose"), options),
    read: (question, options) =>
      run((_, others) => {
        const answer = Effect.flatMap(machine, ({ read }) => read(question, others))
        return Effect.andThen(refuseIf(Arguments.optionsNotNull(others)), answer)
      }, options)
  }
}
