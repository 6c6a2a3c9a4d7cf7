/** A machine with a key and events, and helpers for its clusters. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as Machine from "../../../src/services/Machine.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"

export class Short extends Schema.TaggedError<Short>()("Short", { total: Schema.Int }) {}

export const payment = { order: Schema.String, cents: Schema.Int, note: Schema.optional(Schema.String) }
const primaryKey = ({ order }: { readonly order: string }) => order

export const Pay = Rpc.make("Pay", { payload: payment, success: Schema.Int, error: Short, primaryKey })
export const Refund = Rpc.make("Refund", { payload: payment, success: Schema.Int, primaryKey })
export const Emit = Rpc.make("Emit", { payload: { events: Schema.Array(Schema.String) } })
export const Total = Rpc.make("Total", { success: Schema.Int })

export const procedures = { commands: [Pay, Refund, Emit], queries: [Total], event: Schema.String }

export const Till = Machine.make("till", procedures)

type Payment = { readonly order: string; readonly cents: number }

export const handlers = {
  Pay: (total: number, { cents, order }: Payment) => {
    if (cents === 13) throw new Error("unlucky")
    return total + cents < 0
      ? Result.fail(new Short({ total }))
      : Result.succeed({ state: total + cents, result: total + cents, events: [order] })
  },
  Refund: (total: number, { cents }: Payment) => Result.succeed({ state: total - cents, result: total - cents }),
  Emit: (total: number, { events }: { readonly events: ReadonlyArray<string> }) =>
    Result.succeed({ state: total, events }),
  Total: (total: number) => Result.succeed(total)
}

export const counting = { state: Schema.Int, initial: 0 }

export const TillLive = Till.implement(counting)(handlers)

/** The store with the till, in a program that supports no higher level. */
export const upTo = (supported: number) =>
  Layer.effect(
    StateMachine,
    Effect.map(StateMachine, (all) => ({ ...all, ...(all.levels && { levels: { ...all.levels, supported } }) }))
  ).pipe(Layer.provide(KeyValueStore.layerWithMachines({ till: TillLive })))
