/** The compiler checks this file: each marked line must be an error. */
// @effect-diagnostics missingEffectError:off
import { describe, expectTypeOf, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as Machine from "../../src/services/Machine.ts"
import type * as RaftNode from "../../src/services/RaftNode.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { Free, Hold, Holder, Seat, SeatLive, Taken } from "./procedures/seats.ts"

type Client = Effect.Success<typeof Seat.client>

const held = { state: 1, result: "held" } as const
const others = { Release: () => Result.succeed({ state: 0 }), Holder: () => Result.succeed("ada") }
const ok = { state: Schema.Int, initial: 0 }
const handlers = { ...others, Hold: () => Result.succeed(held) }
const timed = { ...held, timers: { end: { atMs: 1, command: { _tag: "Release" } } } } as const
const asking = { ...held, timers: { end: { atMs: 1, command: { _tag: "Holder" } } } } as const
const Next = Machine.make("seat", { version: 2, previous: Seat, commands: [Hold], queries: [Holder] })
const Cluster = Machine.serve([SeatLive], (machines) => TestCluster.layer({ machines }))

/** Literals need no `as const`. */
export const Literals = Seat.implement({
  state: Schema.Struct({ status: Schema.Literals(["free", "held"]) }),
  initial: { status: "free" }
})({
  Hold: (state) =>
    state.status === "held"
      ? Result.fail(new Taken({ by: "" }))
      : Result.succeed({ state: { status: "held" }, result: "held" }),
  Release: () => Result.succeed({ state: { status: "free" } }),
  Holder: ({ status }) => Result.succeed(status)
})

export const mistakes = (seat: Client, node: ReturnType<typeof RaftNode.layer>): ReadonlyArray<unknown> => [
  Seat.implement(ok)(handlers),
  Seat.implement({ ...ok, usesTime: true })({ ...others, Hold: () => Result.succeed(timed) }),
  // @ts-expect-error: a handler is missing
  Seat.implement(ok)(others),
  // @ts-expect-error: the result has another type
  Seat.implement(ok)({ ...others, Hold: () => Result.succeed({ state: 1, result: 1 }) }),
  // @ts-expect-error: the state is missing
  Seat.implement(ok)({ ...others, Hold: () => Result.succeed({ result: "held" }) }),
  // @ts-expect-error: the error belongs to another procedure
  Seat.implement(ok)({ ...others, Hold: () => Result.fail(new Free()) }),
  // @ts-expect-error: a handler returns an effect
  Seat.implement(ok)({ ...others, Hold: () => Effect.succeed(held) }),
  // @ts-expect-error: a timer names a query
  Seat.implement({ ...ok, usesTime: true })({ ...others, Hold: () => Result.succeed(asking) }),
  // @ts-expect-error: the event has another type
  Seat.implement(ok)({ ...others, Hold: () => Result.succeed({ ...held, events: [1] }) }),
  // @ts-expect-error: the initial state has another type
  Seat.implement({ ...ok, initial: "" })(handlers),
  // @ts-expect-error: a role names no procedure
  Seat.implement({ ...ok, roles: { Relase: "admin" } })(handlers),
  // @ts-expect-error: a payload has no fields
  Machine.make("seat", { commands: [Rpc.make("Put", { payload: Schema.Int })], queries: [Holder] }),
  // @ts-expect-error: another state needs a conversion
  Machine.upgrade(SeatLive, Next.implement(ok)(handlers)),
  Machine.serveAlone(SeatLive, node),
  // @ts-expect-error: the node already has a machine
  Machine.serveAlone(SeatLive, Layer.provide(node, Literals.layer)),
  // @ts-expect-error: the payload has another type
  seat.Hold({ name: 1 }),
  // @ts-expect-error: only queries can be watched
  seat.watch.Hold
]

describe("the types of a Machine", () => {
  it("give each procedure its own result and errors", () => {
    expectTypeOf<ReturnType<Client["Hold"]>>().toEqualTypeOf<Effect.Effect<"held", Taken | Machine.MachineError>>()
    expectTypeOf<ReturnType<Client["Release"]>>().toEqualTypeOf<Effect.Effect<void, Machine.MachineError>>()
  })

  it("require a machine until it is served in the same version", () => {
    const served = Effect.provide(Seat.client, Cluster)
    const unserved = Effect.provide(Seat.client, TestCluster.layer())
    const newer = Effect.provide(Next.client, Cluster)
    expectTypeOf<Effect.Services<typeof served>>().toBeNever()
    expectTypeOf<Effect.Services<typeof unserved>>().toEqualTypeOf<Machine.Service<"seat">>()
    expectTypeOf<Effect.Services<typeof newer>>().toEqualTypeOf<Machine.Service<"seat", 2>>()
  })
})
