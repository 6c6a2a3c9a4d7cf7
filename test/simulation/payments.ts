/** A machine whose clients repeat idempotency keys, which expire during the run. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../src/services/Machine.ts"
import * as MachinesWorkload from "../../src/testing/simulation/MachinesWorkload.ts"
import * as ReducerWorkload from "../../src/testing/simulation/ReducerWorkload.ts"
import type { Workload } from "../../src/testing/simulation/Workload.ts"

export class Declined extends Schema.TaggedError<Declined>()("Declined", { index: Schema.Int }) {}

export interface Payment {
  readonly order: string
  readonly cents: number
}

const Pay = Rpc.make("Pay", {
  payload: { order: Schema.String, cents: Schema.Int },
  success: Schema.Int,
  error: Declined,
  primaryKey: ({ order }) => order
})

export const procedures = { commands: [Pay], queries: [Rpc.make("Total", { success: Schema.Int })], event: Schema.Int }

export const counting = { state: Schema.Int, initial: 0 }

export const isDeclined = (index: number): boolean => index % 4 === 0

/** Each reply and each event is the index of its command, so that a second run shows. */
export const handlers = {
  Pay: (total: number, { cents }: Payment, { index }: { readonly index: number }) =>
    isDeclined(index)
      ? Result.fail(new Declined({ index }))
      : Result.succeed({ state: total + cents, result: index, events: [index] }),
  Total: (total: number) => Result.succeed(total)
}

const Payments = Machine.make("payments", { ...procedures, keepKeys: "1 second" })

const alone = ReducerWorkload.workloadOf(Payments.implement(counting)(handlers), {
  command: (draws) => ({ _tag: "Pay", order: `${draws.below(40)}`, cents: draws.happens(0.9) ? 1 : 2 } as const),
  query: () => ({ _tag: "Total" } as const),
  subscribes: true
})

const named = MachinesWorkload.workloadOf({ payments: alone })

export const payments: Workload = { start: (options) => (options.draws.happens(0.5) ? alone : named).start(options) }
