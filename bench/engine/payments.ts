/** The machines of `delivery.ts`. Their handlers only add, so that they hide no other cost. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine } from "titan-raft"

const Payment = Schema.Struct({ order: Schema.String, account: Schema.String, cents: Schema.Int })
type Payment = typeof Payment.Type

const procedure = { payload: Payment.fields, success: Schema.Struct({ order: Schema.String, total: Schema.Int }) }
const queries = [Rpc.make("Total", { success: Schema.Int })] as const
const counting = { state: Schema.Int, initial: 0 }

/** The order is as long as a UUID. */
export const paymentOf = (n: number): Payment => ({
  order: String(n).padStart(36, "0"),
  account: `account-${n % 100_000}`,
  cents: 3
})

const paid = (total: number, { cents, order }: Payment) => ({ state: total + cents, result: { order, total } })

export const Payments = Machine.make("payments", {
  commands: [Rpc.make("Plain", procedure), Rpc.make("Keyed", { ...procedure, primaryKey: ({ order }) => order })],
  queries
})

export const PaymentsLive = Payments.implement(counting)({
  Plain: (total, payment) => Result.succeed(paid(total, payment)),
  Keyed: (total, payment) => Result.succeed(paid(total, payment)),
  Total: (total) => Result.succeed(total)
})

export const Shop = Machine.make("shop", { commands: [Rpc.make("Order", procedure)], queries, event: Payment })

export const ShopLive = Shop.implement(counting)({
  Order: (total, payment) => Result.succeed(Object.assign(paid(total, payment), { events: [payment] })),
  Total: (total) => Result.succeed(total)
})
