/** The machine's procedures. They trust `user`, so browsers get those of `protocol.ts` instead. */
import { Schema } from "effect"
import { Rpc } from "effect/rpc"
import * as Machine from "titan-raft/Machine"

export const user = Schema.String.check(Schema.isPattern(/^[a-z0-9]{1,32}$/))
export const key = Schema.String.check(Schema.isMinLength(1), Schema.isMaxLength(64))
export const title = Schema.String.check(Schema.isMinLength(1), Schema.isMaxLength(80))
export const cents = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 100_000_000_000 }))
export const minutes = Schema.Int.check(Schema.isBetween({ minimum: 1, maximum: 30 * 24 * 60 }))
export const id = Schema.Int

export class NoLot extends Schema.TaggedError<NoLot>()("NoLot", {}) {}
export class Ended extends Schema.TaggedError<Ended>()("Ended", {}) {}
export class OwnLot extends Schema.TaggedError<OwnLot>()("OwnLot", {}) {}
export class TooLow extends Schema.TaggedError<TooLow>()("TooLow", { minimum: Schema.Int }) {}
export const BidError = Schema.Union([NoLot, Ended, OwnLot, TooLow])

export const Lot = Schema.Struct({
  id,
  title,
  seller: user,
  /** The highest bid, or the starting price while there is none. */
  cents,
  bidder: Schema.NullOr(user),
  bids: Schema.Int,
  endsAtMs: Schema.Int,
  isClosed: Schema.Boolean
})
export type Lot = typeof Lot.Type

export const minimumBid = (lot: Lot): number => lot.bidder === null ? lot.cents : lot.cents + 1

/** The end of a lot and its id. A page begins after the position of the last lot before it. */
export const Position = Schema.Tuple([Schema.Int, id])
export const positionOf = (lot: Lot): typeof Position.Type => [lot.endsAtMs, lot.id]

export const Listing = Schema.Struct({
  order: Schema.Literals(["ending", "newest"]),
  after: Schema.optionalKey(Position)
})
export const Page = Schema.Struct({ lots: Schema.Array(Lot), hasMore: Schema.Boolean })

export const Sold = Schema.TaggedStruct("Sold", { lot: id, seller: user, winner: user, cents })

/** Each user has their own keys, so that no user gets another's reply. */
const primaryKey = ({ key, user }: { key: string; user: string }) => JSON.stringify([user, key])

export const procedures = {
  commands: [
    Rpc.make("Open", { payload: { user, key, title, cents, minutes }, success: id, primaryKey }),
    Rpc.make("Bid", { payload: { user, key, lot: id, cents }, error: BidError, primaryKey }),
    Rpc.make("Close", { payload: { lot: id }, error: Schema.Union([NoLot, Ended]) })
  ],
  queries: [
    Rpc.make("Lot", { payload: { lot: id }, success: Lot, error: NoLot }),
    Rpc.make("Lots", { payload: Listing, success: Page })
  ],
  event: Sold
}

export const Auction = Machine.contract("auction", procedures)
