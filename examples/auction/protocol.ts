/** The procedures that a browser may call. No request names its user: the cookie does. */
import { Context, Schema } from "effect"
import { Rpc, RpcGroup, RpcMiddleware } from "effect/rpc"
import { MachineError } from "titan-raft/Machine"
import { BidError, cents, id, key, Listing, Lot, minutes, NoLot, Page, title, user } from "./auction.ts"

/** The name of the cookie with the session's id, which `login.ts` explains. */
export const sessionCookie = "auction-session"

/** The API checks this, because a stricter schema in the machine would need a new version. */
const visibleTitle = title.check(Schema.isPattern(/[\p{L}\p{N}\p{P}\p{S}]/u))

export class SignedOut extends Schema.TaggedError<SignedOut>()("SignedOut", {}) {}
export class TooManyCalls extends Schema.TaggedError<TooManyCalls>()("TooManyCalls", {}) {}

export class User extends Context.Service<User, string>()("auction/User") {}

export class Auth extends RpcMiddleware.Service<Auth, { provides: User }>()("auction/Auth", {
  error: Schema.Union([SignedOut, TooManyCalls])
}) {}

export const Api = RpcGroup.make(
  Rpc.make("Me", { success: user }),
  Rpc.make("Open", { payload: { key, title: visibleTitle, cents, minutes }, success: id, error: MachineError }),
  Rpc.make("Bid", { payload: { key, lot: id, cents }, error: Schema.Union([BidError, MachineError]) }),
  Rpc.make("WatchLot", {
    payload: { lot: id },
    success: Lot,
    error: Schema.Union([NoLot, MachineError]),
    stream: true
  }),
  Rpc.make("WatchLots", { payload: Listing, success: Page, error: MachineError, stream: true })
).middleware(Auth)
