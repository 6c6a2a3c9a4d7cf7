/** Gives typed access to a machine one method for each procedure. */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { anywhere } from "../client/NearbyReads.ts"
import type { Access, Emitted, EventOptions, Positioned, ReadOptions, Subscriptions } from "../StateMachine.ts"
import { MachineError, type Original, wrap } from "./MachineError.ts"
import type { AnyReply, AnyRequest, Procedure } from "./Procedures.ts"
import { withFrames } from "./ShortTraces.ts"

/**
 * The methods of a machine. Commands apply at most once, and queries are linearizable.
 *
 * @category models
 * @since 0.5.0
 */
export type Client<C extends Procedure, Q extends Procedure, E = never> =
  & {
    readonly [P in C as P["_tag"]]: (
      payload: P["payloadSchema"]["Type"]
    ) => Effect.Effect<P["successSchema"]["Type"], P["errorSchema"]["Type"] | MachineError>
  }
  & {
    readonly [P in Q as P["_tag"]]: (
      payload: P["payloadSchema"]["Type"],
      options?: ReadOptions
    ) => Effect.Effect<P["successSchema"]["Type"], P["errorSchema"]["Type"] | MachineError>
  }
  & {
    /** Emits the present answer of a query, and then changed ones. Its first error ends it. */
    readonly watch: {
      readonly [P in Q as P["_tag"]]: (
        payload: P["payloadSchema"]["Type"]
      ) => Stream.Stream<P["successSchema"]["Type"], P["errorSchema"]["Type"] | MachineError>
    }
    /** Returns an answer with its position. As `after`, that gives the events that follow. */
    readonly withPosition: {
      readonly [P in Q as P["_tag"]]: (
        payload: P["payloadSchema"]["Type"]
      ) => Effect.Effect<Positioned<P["successSchema"]["Type"]>, P["errorSchema"]["Type"] | MachineError>
    }
    /** Emits events in the order of the log. Fails with the reason `Compacted` rather than skip. */
    readonly events: (options?: EventOptions) => Stream.Stream<Emitted<E>, MachineError>
    /** Returns the present position. As `after`, it gives the events of all later commands. */
    readonly position: Effect.Effect<LogIndex, MachineError>
  }

type Untyped =
  & Access<AnyRequest, AnyReply, AnyRequest, AnyReply, Original, Original>
  & Subscriptions<AnyRequest, AnyReply, unknown, Original>

interface Outcomes {
  readonly onSuccess: (reply: AnyReply) => Effect.Effect<unknown, unknown>
  readonly onFailure: (error: Original) => Effect.Effect<never, MachineError>
}

const outcomesOf = ({ errorSchema }: Procedure): Outcomes => {
  const decode = withFrames(0, Schema.decodeSync(errorSchema))
  return {
    onSuccess: (reply) => "error" in reply ? Effect.fail(decode(reply.error)) : Effect.succeed(reply.value),
    onFailure: (error) => Effect.fail(wrap(error))
  }
}

const methods = (
  procedures: ReadonlyArray<Procedure>,
  send: (request: AnyRequest, outcomes: Outcomes, options?: ReadOptions) => unknown
): object =>
  Object.fromEntries(procedures.map((procedure) => {
    const { _tag } = procedure
    const outcomes = outcomesOf(procedure)
    // The tag comes last, so that no payload can choose another procedure.
    return [_tag, (payload?: object, options?: ReadOptions) => send({ ...payload, _tag }, outcomes, options)]
  }))

export const make = <C extends Procedure, Q extends Procedure, E>(
  commands: ReadonlyArray<C>,
  queries: ReadonlyArray<Q>,
  { events, position, propose, read, readWithPosition, watch }: Untyped
): Client<C, Q, E> =>
  ({
    ...methods(commands, (command, outcomes) => Effect.matchEffect(propose(command), outcomes)),
    ...methods(queries, (query, outcomes, options = anywhere) => Effect.matchEffect(read(query, options), outcomes)),
    watch: methods(queries, (query, { onSuccess }) => Stream.mapEffect(Stream.mapError(watch(query), wrap), onSuccess)),
    withPosition: methods(queries, (query, { onFailure, onSuccess }) =>
      Effect.matchEffect(readWithPosition(query), {
        onFailure,
        onSuccess: (found) => Effect.map(onSuccess(found.answer), (answer) => ({ ...found, answer }))
      })),
    events: (options?: EventOptions) => Stream.mapError(events(options), wrap),
    position: Effect.mapError(position, wrap)
  }) as Client<C, Q, E>

interface OverRpc<R> {
  readonly protocol: RpcGroup.RpcGroup<Rpc.AddError<Procedure, typeof MachineError>>
  readonly layerRpc: Layer.Layer<never, never, R>
}

/** Returns the procedures as a group, with handlers that pass each call to `client`. */
export const overRpc = <R>(
  procedures: ReadonlyArray<Procedure>,
  client: Effect.Effect<object, never, R>
): OverRpc<R> => {
  // `Procedure` leaves out the methods of an `Rpc`, which `Procedures.problem` has checked for.
  const rpcs = procedures as unknown as ReadonlyArray<Rpc.Rpc<string>>
  const group = RpcGroup.make(...rpcs.map((rpc) => rpc.setError(Schema.Union([rpc.errorSchema, MachineError]))))
  // `RpcServer` passes a second argument, which a query would take for its options.
  const handlers = Effect.map(
    client,
    (own) => Object.fromEntries(rpcs.map(({ _tag }) => [_tag, (payload: unknown) => Reflect.get(own, _tag)(payload)]))
  )
  return { protocol: group as never, layerRpc: group.toLayer(handlers) as Layer.Layer<never, never, R> }
}
