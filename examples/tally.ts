import { Result, Schema } from "effect"
import { Rpc } from "effect/rpc"
import { Machine } from "titan-raft/engine"

export const Tally = Machine.make("tally", {
  commands: [Rpc.make("Add", { payload: { by: Schema.Int }, success: Schema.Finite })],
  queries: [Rpc.make("Total", { success: Schema.Finite })]
})

export const TallyLive = Tally.implement({ state: Schema.Finite, initial: 0 })({
  Add: (total, { by }) => Result.succeed({ state: total + by, result: total + by }),
  Total: (total) => Result.succeed(total)
})
