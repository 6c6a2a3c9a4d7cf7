/** A ledger, and releases of it whose handler, or a function that it calls, was edited. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import { Machine } from "../../../../src/index.ts"

export const procedures = {
  commands: [Rpc.make("Deposit", { payload: { cents: Schema.Int }, success: Schema.Int })],
  queries: [Rpc.make("Balance", { success: Schema.Int })],
  event: Schema.Int
}

export const Ledger = Machine.make("ledger", procedures)

type Deposit = Machine.Handlers<number, typeof procedures.commands[0], never, number>["Deposit"]

export const released: Deposit = (total, { cents }) => Result.succeed({ state: total + cents, result: total + cents })
export const renamed: Deposit = (sum, { cents }) => Result.succeed({ state: sum + cents, result: sum + cents })
export const withFee: Deposit = (total, { cents }) => Result.succeed({ state: total + cents - 10, result: 0 })

const same = (cents: number) => cents

/** The state is the same for all `resultOf` and `eventOf`, and so is the handler's text. */
export const calling = (resultOf = same, eventOf = same): Deposit => (total, { cents }) =>
  Result.succeed({ state: total + cents, result: resultOf(cents), events: [eventOf(cents)] })

export const ledgerWith = (Deposit: Deposit, options: { sameHandlers?: Array<string>; version?: number } = {}) =>
  Ledger.implement({ state: Schema.Int, initial: 0, ...options })({ Deposit, Balance: Result.succeed })

export type Live = ReturnType<typeof ledgerWith>
