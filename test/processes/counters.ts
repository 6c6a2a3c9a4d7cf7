/** Two releases of a program's machine, for any version of Titan. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import type * as Current from "../../src/index.ts"

const queries = [Rpc.make("Total", { success: Schema.Int })] as const
const state = { state: Schema.Int, initial: 0 }
const become = (total: number) => Result.succeed({ state: total, result: total })

export const first = ({ Machine }: typeof Current) => {
  const commands = [Rpc.make("Add", { payload: { n: Schema.Int }, success: Schema.Int })] as const
  const definition = Machine.make("counter", { commands, queries })
  const live = definition.implement(state)({
    Add: (total, { n }) => become(total + n),
    Total: (total) => Result.succeed(total)
  })
  return { definition, live }
}

/** Adds a field and a command, without `levels`. */
export const second = ({ Machine }: typeof Current) => {
  const commands = [
    Rpc.make("Add", { payload: { n: Schema.Int, bonus: Schema.optionalKey(Schema.Int) }, success: Schema.Int }),
    Rpc.make("Take", { payload: { n: Schema.Int }, success: Schema.Int })
  ] as const
  const definition = Machine.make("counter", { commands, queries })
  const live = definition.implement(state)({
    Add: (total, { bonus = 0, n }) => become(total + n + bonus),
    Take: (total, { n }) => become(total - n),
    Total: (total) => Result.succeed(total)
  })
  return { definition, live }
}
