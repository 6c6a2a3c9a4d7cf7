/** A machine in two versions for replays, and a simulated cluster that archives it. */
import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as MachineHistory from "../../src/server/MachineHistory.ts"
import * as Machine from "../../src/services/Machine.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import { inSimulatedTime } from "../../src/testing/cluster/ClusterLayer.ts"
import { quietly } from "../layers/storageDirectory.ts"
import * as Archived from "../simulation/archivedCluster.ts"

export const Secret = Schema.RedactedFromValue(Schema.String)

export class Short extends Schema.TaggedError<Short>()("Short", { total: Schema.Int }) {}
export class Taken extends Schema.TaggedError<Taken>()("Taken", { pin: Secret }) {}

const booking = { payload: { id: Schema.String, cents: Schema.Int }, success: Schema.Int, error: Short }

export const Add = Rpc.make("Add", booking)
export const Pay = Rpc.make("Pay", { ...booking, primaryKey: ({ id }) => id })
/** Sets a timer that adds the cents after a second. */
export const Plan = Rpc.make("Plan", booking)
export const SetPin = Rpc.make("SetPin", { payload: { pin: Secret }, success: Secret, error: Taken })

export const State = Schema.Struct({ total: Schema.Int, pin: Secret })
export type State = typeof State.Type

export const options = { state: State, initial: { total: 0, pin: Redacted.make("") }, usesTime: true } as const
export const procedures = { commands: [Add, Pay, Plan, SetPin], queries: [Rpc.make("Total", { success: Schema.Int })] }

export type Booking = typeof Add.payloadSchema.Type

/** Returns handlers that refuse a total below `totalMin`, and throw at 13 cents. */
export const handlersWith = (totalMin: number) => {
  const book = <S extends State>(state: S, { cents }: Booking) => {
    if (cents === 13) throw new Error("unlucky")
    const total = state.total + cents
    return total < totalMin
      ? Result.fail(new Short({ total: state.total }))
      : Result.succeed({ state: { ...state, total }, result: total })
  }
  return {
    Add: book,
    Pay: book,
    Plan: <S extends State>(state: S, { cents, id }: Booking, { timeMs }: { readonly timeMs: number }) =>
      Result.succeed({
        state,
        result: state.total,
        timers: { [id]: { atMs: timeMs + 1000, command: { _tag: "Add" as const, id: `after ${id}`, cents } } }
      }),
    SetPin: <S extends State>(state: S, { pin }: Pick<State, "pin">) =>
      Redacted.value(pin) === Redacted.value(state.pin)
        ? Result.fail(new Taken({ pin }))
        : Result.succeed({ state: { ...state, pin }, result: pin }),
    Total: ({ total }: State) => Result.succeed(total)
  }
}

export const Bank = Machine.make("bank", procedures)

/** Allows an overdraft of 10 cents. */
export const First = Bank.implement(options)(handlersWith(-10))

const Bank2 = Machine.make("bank", { ...procedures, version: 2, previous: Bank })

export const Strict = Bank2.implement({
  state: Schema.Struct({ ...State.fields, currency: Schema.String }),
  initial: { ...options.initial, currency: "EUR" },
  usesTime: true
})(handlersWith(0))

/** Allows no overdraft, and has a currency. */
export const Second = Machine.upgrade(First, Strict, { state: (state) => ({ ...state, currency: "EUR" }) })

export const clientOf = <Id, C extends Machine.Procedure, Q extends Machine.Procedure, E>(
  machine: Machine.Machine<Id, C, Q, E>,
  raft: RaftClient["Service"],
  alone = false
) => Effect.provide(machine.client, Layer.provide(machine.layerClient({ alone }), Layer.succeed(RaftClient, raft)))

export type World = Effect.Success<ReturnType<typeof Archived.start>>

/** Runs a test in simulated time, once the archive of its cluster has the first snapshot. */
export const inCluster = <A, E>(
  given: Partial<Archived.Options>,
  test: (world: World) => Effect.Effect<A, E, Scope.Scope>
) =>
  Effect.gen(function*() {
    const all = { size: 1, seed: 1, ...given }
    const start = Effect.map(Archived.start(all), (world) => ({ ...world.cluster, world }))
    const { cluster: { world, ...cluster }, services } = yield* inSimulatedTime(start, all.seed, undefined)
    const tested = Effect.andThen(TestClock.adjust("3 seconds"), () => test({ ...world, cluster }))
    return yield* Effect.provideContext(tested, services)
  }).pipe(Effect.scoped, Effect.provide(Logger.layer([])))

export const all = <A, E>(steps: Stream.Stream<A, E>) => quietly(Stream.runCollect(steps))

export const assertFails = <A>(steps: Stream.Stream<A, MachineHistory.HistoryError>, reason: string, message: RegExp) =>
  Effect.map(Effect.flip(Effect.map(all(steps), ({ length }) => `it has ${length} steps`)), (error) => {
    assert.instanceOf(error, MachineHistory.HistoryError)
    assert.match(error.message, message)
    assert.strictEqual(error.reason, reason)
  })

export const flip = (bytes: Uint8Array | undefined, at: number): void => {
  if (bytes === undefined) assert.fail("no object")
  bytes[at < 0 ? bytes.length + at : at] = (bytes.at(at) ?? 0) ^ 0x55
}

export const Changed = Bank.implement(options)(handlersWith(0))
