/** Builds a machine's `protocol`, and the handlers that pass its calls to the machine's client. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as Schema from "effect/Schema"
import { exceeds } from "../machine/encoding/Nesting.ts"
import { rpcValuesWarned } from "../machine/Limits.ts"
import { type Call, received } from "./Client.ts"
import { MachineError } from "./MachineError.ts"
import { strictPayloads } from "./PayloadChecks.ts"
import type { Procedure } from "./Procedures.ts"

/** Returns a function that warns before the first call whose payload has too many values. */
const sizeWarning = (machine: string): Owner["warnIfLarge"] => {
  let hasWarned = false
  return (tag, payload, call) => {
    if (hasWarned || !exceeds(payload, { valuesMax: rpcValuesWarned })) return call
    hasWarned = true
    const warning = Effect.logWarning(
      `a call of ${tag} of the machine ${machine} has more than ${rpcValuesWarned} values, and can block this `
        + "server for seconds. Send such a list in several calls, and limit the size of requests: with "
        + "HttpIncomingMessage.MaxBodySize over HTTP, and with maxPayload over a WebSocket"
    )
    return Effect.andThen(warning, call)
  }
}

interface OverRpc<R> {
  readonly protocol: RpcGroup.RpcGroup<Rpc.AddError<Procedure, typeof MachineError>>
  readonly layerRpc: Layer.Layer<never, never, R>
}

interface Owner {
  readonly name: string
  readonly client: Context.Key<unknown, object>
  readonly warnIfLarge: (tag: string, payload: unknown, call: Call) => Call
}

/**
 * Annotates a procedure with its machine. Effect finds an RPC handler by the tag alone. If two
 * machines have a procedure of the same name, one handler gets the calls of both, and needs this
 * annotation to pass each to the right machine.
 */
const Owner = Context.Service<Owner>("titan/MachineOfRpc")

const handlerOf =
  (tag: string, self: Owner, own: object) => (payload: unknown, options?: { readonly rpc?: Rpc.Any }): Call => {
    const owner = options?.rpc && Context.getOrUndefined(options.rpc.annotations, Owner)
    const { warnIfLarge } = owner ?? self
    const call = (client: object): Call =>
      warnIfLarge(tag, payload, Reflect.get(client, tag)(payload, undefined, received))
    if (owner === undefined || owner.client.key === self.client.key) return call(own)
    return Effect.contextWith((context: Context.Context<never>) => {
      // Use the client of the procedure's own machine. If the context has none, and the procedure
      // belongs to another version of this handler's machine, use this handler's client.
      const client = Context.getOrUndefined(context, owner.client) ?? (owner.name === self.name ? own : undefined)
      if (client !== undefined) return call(client)
      const problem = `${tag} of the machine ${owner.name} has reached the handlers of ${self.name}`
      return Effect.die(new Error(`not applied: ${problem}; give its RpcServer only the layerRpc of ${owner.name}`))
    })
  }

/** Returns the procedures as a group, with handlers that pass each call to `client`. */
export const overRpc = <R>(
  name: string,
  procedures: ReadonlyArray<Procedure>,
  client: Context.Key<R, object>
): OverRpc<R> => {
  const self: Owner = { name, client, warnIfLarge: sizeWarning(name) }
  // The type `Procedure` omits the methods of an `Rpc`. The cast is safe because
  // `Procedures.problem` has checked that each procedure has them.
  const rpcs = procedures as unknown as ReadonlyArray<Rpc.Rpc<string>>
  const strict = strictPayloads()
  const group = RpcGroup.make(
    ...rpcs.map((rpc) =>
      rpc.setPayload(strict(rpc.payloadSchema))
        .setError(Schema.Union([rpc.errorSchema, MachineError]))
        .annotate(Owner, self)
    )
  )
  const handlers = Effect.map(
    client,
    (own) => Object.fromEntries(rpcs.map(({ _tag }) => [_tag, handlerOf(_tag, self, own)]))
  )
  return { protocol: group as never, layerRpc: group.toLayer(handlers as never) as Layer.Layer<never, never, R> }
}
