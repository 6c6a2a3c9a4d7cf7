/** A machine with idempotency keys, whose state is one number. Its replies fill the heap. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "titan-raft/Machine"

export const keepMs = 600_000

export const Tickets = Machine.make("tickets", {
  commands: [
    Rpc.make("Draw", {
      payload: { key: Schema.String, digits: Schema.Int },
      success: Schema.String,
      primaryKey: ({ key }) => key
    })
  ],
  queries: [Rpc.make("Drawn", { success: Schema.Int })],
  keepKeys: keepMs
})

export const TicketsLive = Tickets.implement({ state: Schema.Int, initial: 0 })({
  Draw: (drawn, { digits }) => Result.succeed({ state: drawn + 1, result: String(drawn + 1).padStart(digits, "0") }),
  Drawn: (drawn) => Result.succeed(drawn)
})
