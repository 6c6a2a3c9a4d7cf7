/**
 * A machine with keys, events, timers, roles and a default, and helpers that make packs for it. The
 * fixture `packs-1` has recorded these handlers, so don't edit them.
 */
import { assert } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import type { Entry } from "../../../src/domain/Entry.ts"
import * as Machine from "../../../src/services/Machine.ts"
import * as Packs from "../../../src/services/machine/interface/Packs.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { clientOf } from "../../server/bank.ts"

export class Short extends Schema.TaggedError<Short>()("Short", {}) {}

const Receipt = Schema.Struct({ total: Schema.Int, index: Schema.Int })
const booking = { success: Receipt, error: Short }
const cents = Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(1)))

export const Add = Rpc.make("Add", { ...booking, payload: { cents } })
const Pay = Rpc.make("Pay", { ...booking, payload: { order: Schema.String, cents }, primaryKey: ({ order }) => order })
/** Sets a timer that adds the cents after a second. */
const Plan = Rpc.make("Plan", { payload: { cents } })
const Reset = Rpc.make("Reset")

export const procedures = {
  commands: [Add, Pay, Plan, Reset],
  queries: [Rpc.make("Total", { success: Schema.Int })],
  event: Schema.Int
}

export const Shop = Machine.make("shop", procedures)

interface At {
  readonly index: number
  readonly timeMs: number
}

/** Throws at 13 cents. Each event is the total after its command. */
const book = (before: number, { cents }: { readonly cents: number }, { index }: At) => {
  if (cents === 13) throw new Error("unlucky")
  const total = before + cents
  return total < 0
    ? Result.fail(new Short())
    : Result.succeed({ state: total, result: { total, index }, events: [total] })
}

export const handlers = {
  Add: book,
  Pay: book,
  Plan: (state: number, { cents }: { readonly cents: number }, { index, timeMs }: At) =>
    Result.succeed({ state, timers: { [index]: { atMs: timeMs + 1000, command: { _tag: "Add" as const, cents } } } }),
  Reset: () => Result.succeed({ state: 0 }),
  Total: (total: number) => Result.succeed(total)
}

export const options = { state: Schema.Int, initial: 0, usesTime: true, roles: { Reset: "admin" } } as const

export const ShopLive = Shop.implement(options)(handlers)

export type Client = Effect.Success<typeof Shop.client>

export const together = <A, E>(calls: Iterable<Effect.Effect<A, E>>) => Effect.all(calls, { concurrency: "unbounded" })

/** Adds 1 cent `count` times at once. */
export const burst = (shop: Client, count: number) => together(Arr.replicate(shop.Add({}), count))

/**
 * Returns a client that needs a moment for each connection, so that simultaneous calls always share
 * a batch. It has seen the cluster's feature level.
 */
export const packingClient = Effect.fnUntraced(
  function*(given: RaftClient.Options, connect: RaftClient.Connect, alone: boolean) {
    const raft = yield* RaftClient.make(given, (url) => Effect.delay(connect(url), 1))
    const shop = yield* clientOf(Shop, raft, alone)
    yield* Effect.andThen(shop.Total(), Effect.sleep(10))
    return { raft, shop }
  }
)

/** Returns the number of parts of each pack among the entries. */
export const sizesOf = (entries: Iterable<Entry>): ReadonlyArray<number> =>
  [...entries].flatMap(({ payload }) => "bytes" in payload ? Packs.split(payload.bytes)?.length ?? [] : [])

export const at = <A>(all: ReadonlyArray<A>, i: number): A => all.at(i) ?? assert.fail(`no element ${i}`)
