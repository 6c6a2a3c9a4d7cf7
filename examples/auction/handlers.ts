/** The rules of the auction. They are pure functions, and never see a repeated request. */
import { Option, Result, Schema } from "effect"
import { Machine, SortedMap } from "titan-raft"
import { Auction, Ended, id, Lot, minimumBid, NoLot, OwnLot, Position, positionOf, Sold, TooLow } from "./auction.ts"

export const pageSize = 10

export const State = Schema.Struct({
  lastId: Schema.Int,
  lots: SortedMap.schema(id, Lot),
  /** An index of the open lots, with the one that ends soonest first. */
  ending: SortedMap.schema(Position, Schema.Null)
})
export type State = typeof State.Type

export const initial: State = { lastId: 0, lots: SortedMap.empty(), ending: SortedMap.empty() }

const find = ({ lots }: State, lot: number) => Result.fromOption(SortedMap.get(lots, lot), () => new NoLot())

/** Every change of a lot goes through here, so that the index stays right. */
const put = (state: State, lot: Lot): State => {
  const old = SortedMap.get(state.lots, lot.id)
  const ending = Option.isSome(old) ? SortedMap.remove(state.ending, positionOf(old.value)) : state.ending
  return {
    ...state,
    lots: SortedMap.set(state.lots, lot.id, lot),
    ending: lot.isClosed ? ending : SortedMap.set(ending, positionOf(lot), null)
  }
}

const implement = Machine.fromContract(Auction).implement({
  state: State,
  initial,
  roles: { Close: "admin" },
  shrinks: ["Close"]
})

export const handlers: Parameters<typeof implement>[0] = {
  Open: (state, { cents, minutes, title, user }, { timeMs }) => {
    const id = state.lastId + 1
    const endsAtMs = timeMs + minutes * 60_000
    const lot = { id, title, seller: user, cents, bidder: null, bids: 0, endsAtMs, isClosed: false }
    return Result.succeed({
      state: put({ ...state, lastId: id }, lot),
      result: id,
      timers: { [`close ${id}`]: { atMs: endsAtMs, command: { _tag: "Close", lot: id } } }
    })
  },
  Bid: (state, { cents, lot: id, user }, { timeMs }) =>
    Result.gen(function*() {
      const lot = yield* find(state, id)
      // When very many lots end together, a bid can arrive before this lot's timer has fired.
      if (lot.isClosed || timeMs >= lot.endsAtMs) return yield* Result.fail(new Ended())
      if (lot.seller === user) return yield* Result.fail(new OwnLot())
      if (cents < minimumBid(lot)) return yield* Result.fail(new TooLow({ minimum: minimumBid(lot) }))
      return { state: put(state, { ...lot, cents, bidder: user, bids: lot.bids + 1 }) }
    }),
  Close: (state, { lot: id }) =>
    Result.gen(function*() {
      const lot = yield* find(state, id)
      if (lot.isClosed) return yield* Result.fail(new Ended())
      const { bidder: winner, cents, seller } = lot
      const events = winner === null ? [] : [Sold.make({ lot: id, seller, winner, cents })]
      return { state: put(state, { ...lot, isClosed: true }), events }
    }),
  Lot: (state, { lot }) => find(state, lot),
  Lots: ({ ending, lots }, { after, order }) => {
    // One lot more than a page tells whether another page follows.
    const limit = pageSize + 1
    const found = order === "newest"
      ? SortedMap.range(lots, { after: after?.[1], reverse: true, limit }).map(([, lot]) => lot)
      : SortedMap.range(ending, { after, limit }).map(([[, id]]) => Option.getOrThrow(SortedMap.get(lots, id)))
    return Result.succeed({ lots: found.slice(0, pageSize), hasMore: found.length > pageSize })
  }
}

export const AuctionLive = implement(handlers)
