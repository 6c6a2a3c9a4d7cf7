/** Reads the bodies of SQL requests. Large ones share a budget of memory, and wait for room. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Semaphore from "effect/Semaphore"
import * as RequestBody from "../../../layers/http/RequestBody.ts"
import { sqlBodyBytesMax, sqlValuesMax } from "../Limits.ts"
import type { Request } from "../Responses.ts"
import * as LongJson from "./LongJson.ts"

/** Bodies up to this size need no room in the budget. */
export const smallBytesMax = 2 << 20

/**
 * The memory budget for large bodies, with one permit per byte. It is shared by all servers that
 * run in this process.
 */
const budget = Semaphore.makeUnsafe(2 * sqlBodyBytesMax)

/**
 * The longest wait for room in the budget. An unlimited wait could deadlock: this request may
 * belong to an open SQL transaction, and the requests that hold the budget may be waiting for that
 * transaction to end.
 */
const waitMsMax = 10_000

export type Body =
  | { readonly _tag: "Read"; readonly bytes: Uint8Array; readonly value: unknown }
  | { readonly _tag: "TooLarge" | "Invalid" | "NoRoom" | "NoLength"; readonly problem: string }

const tooLarge: Body = {
  _tag: "TooLarge",
  problem: `a request has at most ${sqlBodyBytesMax} bytes and ${sqlValuesMax} JSON values; send several smaller ones`
}

/** Reads and parses a body. A large one keeps its share of the budget until the scope closes. */
export const read = Effect.fnUntraced(function*(request: Request): Effect.fn.Return<Body, never, Scope.Scope> {
  const expected = Number(request.headers["content-length"] ?? sqlBodyBytesMax)
  const room = { arrived: 0, taken: 0, isRefused: false }
  const take = Effect.uninterruptibleMask((restore) =>
    Effect.map(restore(budget.take(expected)), () => room.taken = expected)
  )
  const pace = ({ length }: Uint8Array): Effect.Effect<boolean> => {
    room.arrived += length
    if (room.arrived <= smallBytesMax || room.taken > 0 || room.isRefused) return Effect.succeed(!room.isRefused)
    return Effect.map(Effect.timeoutOption(take, waitMsMax), () => {
      room.isRefused = room.taken === 0
      return !room.isRefused
    })
  }
  const keepOnly = (bytes: number): Effect.Effect<unknown> =>
    Effect.uninterruptible(Effect.suspend(() => {
      const surplus = Math.max(0, room.taken - bytes)
      room.taken -= surplus
      return budget.release(surplus)
    }))
  const mayBeLarge = expected > smallBytesMax
  if (mayBeLarge) yield* Effect.addFinalizer(() => keepOnly(0))
  const body = yield* Effect.orDie(RequestBody.read(request, sqlBodyBytesMax, mayBeLarge ? pace : undefined))
  if (room.isRefused) return { _tag: "NoRoom", problem: "the server is busy with other large requests; try again" }
  if (body._tag === "TooLong") return tooLarge
  if (body._tag === "NoLength") return { _tag: "NoLength", problem: RequestBody.noLength }
  if (room.taken > 0) yield* keepOnly(body.bytes.length)
  const json = yield* LongJson.parse(body.bytes)
  if (json === "TooMany") return tooLarge
  return "problem" in json ? { _tag: "Invalid", ...json } : { ...body, ...json }
})
