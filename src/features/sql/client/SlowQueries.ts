/**
 * Waits for a read that takes longer than a request may. The server answers such a read with a
 * ticket, with which the client polls for the result.
 */
import * as Effect from "effect/Effect"
import type { Outcome, Query } from "../model/Messages.ts"
import { DatabaseError, type SqlFailure } from "./DatabaseError.ts"

type Read = (query: Query) => Effect.Effect<Outcome, SqlFailure>

/** The longest pause between two polls for a slow read's result, in milliseconds. */
const pauseMsMax = 100

/**
 * The client gives up a ticket after this many servers in a row didn't know it. A read that any
 * server may answer goes to each server in turn, and only one of them has the ticket.
 */
const missesMax = 32

/**
 * The most times that a read is started. It starts again if its server has stopped, or no longer
 * leads. A rolling restart can cause that once for each server.
 */
const beginningsMax = 10

const lost = (): DatabaseError =>
  new DatabaseError({
    reason: "TimeLimit",
    message: `not applied: the server of this slow statement changed ${beginningsMax} times; try again`
  })

/**
 * Polls with `ticket` until the read has a result. Returns `NoTicket` if `missesMax` servers in a
 * row don't know the ticket.
 */
const fetch = Effect.fnUntraced(function*(read: Read, ticket: string) {
  for (let round = 1, misses = 0;; round++) {
    if (misses === 0) yield* Effect.sleep(Math.min(5 * round, pauseMsMax))
    const outcome = yield* read({ _tag: "Fetch", ticket })
    misses = outcome._tag === "NoTicket" ? misses + 1 : 0
    if (outcome._tag !== "Slow" && (misses === 0 || misses >= missesMax)) return outcome
  }
})

/** Returns the outcome of a query, however long its statement takes. */
export const ask = (read: Read, query: Query, beginning = 1): Effect.Effect<Outcome, SqlFailure> =>
  Effect.flatMap(read(query), function follow(outcome): Effect.Effect<Outcome, SqlFailure> {
    if (outcome._tag === "Slow") return Effect.flatMap(fetch(read, outcome.ticket), follow)
    if (outcome._tag !== "NoTicket") return Effect.succeed(outcome)
    return beginning < beginningsMax ? ask(read, query, beginning + 1) : Effect.fail(lost())
  })
