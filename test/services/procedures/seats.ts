/** A machine with errors, timers, events and roles. */
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../../src/services/Machine.ts"

export class Taken extends Schema.TaggedError<Taken>()("Taken", { by: Schema.String }) {}
export class Free extends Schema.TaggedError<Free>()("Free", {}) {}

const Guest = Schema.Struct({ name: Schema.NonEmptyString })
export const Hold = Rpc.make("Hold", { payload: Guest, success: Schema.Literal("held"), error: Taken })
export const Release = Rpc.make("Release")
export const Holder = Rpc.make("Holder", { success: Schema.String, error: Free })

export const Seat = Machine.make("seat", { commands: [Hold, Release], queries: [Holder], event: Schema.String })

export const SeatLive = Seat.implement({
  state: Schema.NullOr(Guest),
  initial: null,
  usesTime: true,
  roles: { Release: "admin", Holder: "write" },
  shrinks: ["Release"]
})({
  Hold: (holder, guest, { timeMs }) =>
    holder !== null ? Result.fail(new Taken({ by: holder.name })) : Result.succeed({
      state: guest,
      result: "held",
      events: [guest.name],
      timers: { end: { atMs: timeMs + 5000, command: { _tag: "Release" } } }
    }),
  Release: () => Result.succeed({ state: null, events: ["released"] }),
  Holder: (holder) => holder === null ? Result.fail(new Free()) : Result.succeed(holder.name)
})
