/** Lets the jobs or steps of one moment share a command. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import * as Request from "effect/Request"
import * as RequestResolver from "effect/RequestResolver"
import { toCommands } from "../model/JobCommands.ts"
import { isRefused, type RequestError } from "./QueueClient.ts"

interface Item<A> extends Request.Request<boolean, RequestError> {
  readonly item: A
}

/** Returns a function that sends one item. `send` returns a flag for each of several. */
export const shared = <A>(
  send: (items: ReadonlyArray<A>) => Effect.Effect<ReadonlyArray<boolean>, RequestError>,
  bytesOf: (item: A) => number,
  jobsOf: (item: A) => number
): (item: A) => Effect.Effect<boolean, RequestError> => {
  const sendAll = Effect.fnUntraced(function*(entries: ReadonlyArray<Request.Entry<Item<A>>>): Effect.fn.Return<void> {
    const sent = yield* Effect.exit(send(entries.map(({ request }) => request.item)))
    // Without the largest one, there can be room for the others.
    if (entries.length > 1 && Option.exists(Exit.findErrorOption(sent), isRefused)) {
      return yield* Effect.forEach(entries, (entry) => sendAll([entry]), { discard: true })
    }
    for (const [i, entry] of entries.entries()) entry.completeUnsafe(Exit.map(sent, (flags) => flags[i] === true))
  })
  const sendInParts = (entries: ReadonlyArray<Request.Entry<Item<A>>>): Effect.Effect<void> => {
    const parts = toCommands(entries, ({ request }) => bytesOf(request.item), ({ request }) => jobsOf(request.item))
    return Effect.forEach(parts, sendAll, { concurrency: "unbounded", discard: true })
  }
  let underWay = 0
  const resolver = RequestResolver.make<Item<A>>((entries) => {
    underWay++
    const sent = entries.length === 1 ? sendAll(entries) : sendInParts(entries)
    return Effect.ensuring(sent, Effect.sync(() => void underWay--))
  }).pipe(RequestResolver.setDelayEffect(Effect.suspend(() => underWay === 0 ? Effect.void : Effect.yieldNow)))
  const toRequest = Request.of<Item<A>>()
  return (item) => Effect.request(toRequest({ item }), resolver)
}
