import { assert, describe, it } from "@effect/vitest"
import { Effect, Layer, Option, Queue, Result, Stream } from "effect"
import { TestClock } from "effect/testing"
import { Machine, SortedMap } from "titan-raft"
import { Simulation, TestCluster } from "titan-raft/testing"
import { Auction, Ended, OwnLot, positionOf, Sold, TooLow } from "./auction.ts"
import { AuctionLive, handlers, initial, type State } from "./handlers.ts"

const lamp = { user: "eve", key: "lamp", title: "A lamp", cents: 100, minutes: 1 }
const at = (timeMs: number) => ({ index: 1, term: 1, timeMs })
const open = (state: State, minutes: number) =>
  Result.getOrThrow(handlers.Open(state, { ...lamp, minutes }, at(0))).state
const bid = (state: State, user: string, cents: number, timeMs = 0) =>
  handlers.Bid(state, { user, key: "any", lot: 1, cents }, at(timeMs))

describe("the handlers alone", () => {
  it("refuse a bid that is too low, too late or the seller's", () => {
    const { state } = Result.getOrThrow(bid(open(initial, 1), "ada", 100))
    assert.deepStrictEqual(bid(state, "bob", 100), Result.fail(new TooLow({ minimum: 101 })))
    assert.deepStrictEqual(bid(state, "bob", 200, 60_000), Result.fail(new Ended()))
    assert.deepStrictEqual(bid(state, "eve", 200), Result.fail(new OwnLot()))
  })

  it("list the lots page by page", () => {
    const opened = [5, 4, 3, 2, 1, 6, 6, 6, 6, 6, 6, 6].reduce(open, initial)
    const { state } = Result.getOrThrow(handlers.Close(opened, { lot: 3 }, at(0)))
    const pagesOf = (order: "ending" | "newest") => {
      const first = Result.getOrThrow(handlers.Lots(state, { order }))
      const after = positionOf(first.lots.at(-1) ?? assert.fail())
      const second = Result.getOrThrow(handlers.Lots(state, { order, after }))
      assert.deepStrictEqual([first.hasMore, second.hasMore], [true, false])
      return [first, second].map(({ lots }) => lots.map(({ id }) => id))
    }
    assert.deepStrictEqual(pagesOf("ending"), [[5, 4, 2, 1, 6, 7, 8, 9, 10, 11], [12]])
    assert.deepStrictEqual(pagesOf("newest"), [[12, 11, 10, 9, 8, 7, 6, 5, 4, 3], [2, 1]])
  })
})

it.effect("a repeated bid counts once through a crash, and wins when the lot closes", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const auction = yield* Auction.client
    const sales = yield* Queue.unbounded<typeof Sold.Type>()
    yield* Layer.build(
      Machine.fromContract(Auction).layerConsumer("test", { start: "oldest" }, (sold) => Queue.offer(sales, sold))
    )
    const lot = yield* auction.Open(lamp)
    const bid = auction.Bid({ user: "ada", key: "first", lot, cents: 150 })

    yield* bid
    yield* cluster.crash(yield* cluster.awaitLeader)
    yield* bid
    yield* TestClock.adjust("1 minute")

    const [answer] = yield* Stream.runCollect(Stream.take(auction.watch.Lot({ lot }), 1))
    assert.include(answer, { bidder: "ada", bids: 1, isClosed: true })
    assert.deepStrictEqual(yield* Queue.take(sales), Sold.make({ lot, seller: "eve", winner: "ada", cents: 150 }))
  }).pipe(Effect.provide(Machine.serve([AuctionLive], (machines) => TestCluster.layer({ machines })))))

it.effect("the rules hold under random faults", () =>
  Simulation.check(
    AuctionLive,
    {
      command: (draws) => ({
        ...lamp,
        _tag: draws.pick(["Open", "Bid", "Bid", "Bid", "Close"] as const),
        user: draws.pick(["ada", "bob", "eve"]),
        key: `key-${draws.between(1, 999)}`,
        lot: draws.between(1, 20),
        cents: draws.between(1, 999)
      }),
      invariant: {
        "a price never falls, and stays once its lot has closed": ({ lots }, { before }) =>
          [...before.lots].every(([id, old]) => {
            const { cents } = Option.getOrThrow(SortedMap.get(lots, id))
            return old.isClosed ? cents === old.cents : cents >= old.cents
          }),
        "the index has exactly the open lots": ({ ending, lots }) => {
          const open = [...lots].map(([, lot]) => lot).filter(({ isClosed }) => !isClosed)
          return open.length === SortedMap.size(ending) && open.every((lot) => SortedMap.has(ending, positionOf(lot)))
        }
      }
    },
    { seeds: 1 }
  ), 60_000)
