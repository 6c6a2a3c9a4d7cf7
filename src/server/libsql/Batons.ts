/**
 * Keeps libSQL streams between their requests. A stream is the equivalent of one connection to
 * SQLite, and spans several HTTP requests. Each response has a baton, a text that the client sends
 * back with the stream's next request.
 *
 * The baton carries the stream's state, such as `changes()` and `last_insert_rowid()`. So most
 * streams take no memory on a server, never expire, and can continue at any server. Only an open
 * transaction or SQL texts stored with `store_sql` tie a stream to one server, which the baton then
 * names.
 */
import * as Effect from "effect/Effect"
import { randomUUID } from "node:crypto"
import type { State } from "./Connection.ts"
import { type LibsqlError, problem } from "./Errors.ts"
import { idleMs, streamsMax } from "./Limits.ts"
import type { Stream } from "./Stream.ts"

export interface Owner {
  readonly token: string
  readonly database: string
}

const tickMs = 1000

const format = /^[\da-f-]{36} (\d{1,9}) (-?\d{1,19}) ([01]) (.*)$/

export const expired = (): LibsqlError =>
  problem(
    "STREAM_EXPIRED",
    `not applied: the stream has ended, and has kept only what it had committed: it was idle for ${idleMs} ms ` +
      "(or for transactionIdleMs, if that is longer), " +
      `its server has stopped, its token has over ${streamsMax} streams there, or an earlier request has used ` +
      "this baton. Run the transaction again, unless an earlier request had its commit"
  )

/**
 * Parses a baton, or returns `undefined` if it is invalid. `server` is "" if no server keeps the
 * stream.
 */
export const parse = (baton: string | undefined): { readonly state: State; readonly server: string } | undefined => {
  const [, changes = 0, rowid = 0, foreignKeys = "1", server] = format.exec(baton ?? "") ?? []
  if (baton !== undefined && server === undefined) return undefined
  const lastInsertRowid = BigInt.asIntN(64, BigInt(rowid))
  return {
    state: { changes: Number(changes), lastInsertRowid, hasForeignKeys: foreignKeys === "1" },
    server: server ?? ""
  }
}

export class Batons {
  readonly #server: string
  /** The streams that wait on this server for their next request, by token and then by baton. */
  readonly #kept = new Map<string, Map<string, { stream: Stream; database: string; leftMs: number }>>()

  constructor(server: string) {
    this.#server = server
  }

  /** The streams that wait for their next request. */
  get streams(): Array<Stream> {
    return [...this.#kept.values()].flatMap((ofToken) => Array.from(ofToken.values(), ({ stream }) => stream))
  }

  /**
   * Removes and returns the stream of a baton. A baton works only once, so two requests never share
   * a stream.
   */
  take({ database, token }: Owner, baton: string): Stream | undefined {
    const kept = this.#kept.get(token)?.get(baton)
    return kept?.database === database && this.#kept.get(token)?.delete(baton) === true ? kept.stream : undefined
  }

  /**
   * Returns the baton for the stream's next request, and keeps the stream if it is tied to this
   * server. If the caller's token already has `streamsMax` streams here, the stream is closed
   * instead, and its next request fails because the baton has expired.
   */
  put({ database, token }: Owner, stream: Stream): Effect.Effect<string> {
    const { connection: { close, state: { changes, hasForeignKeys, lastInsertRowid } }, needsServer } = stream
    const baton = `${randomUUID()} ${changes} ${lastInsertRowid} ${+hasForeignKeys} ${needsServer ? this.#server : ""}`
    const ofToken = this.#kept.get(token) ?? new Map()
    if (!needsServer || ofToken.size >= streamsMax) return Effect.as(close, baton)
    this.#kept.set(token, ofToken.set(baton, { stream, database, leftMs: stream.connection.idleMs }))
    return Effect.succeed(baton)
  }

  /**
   * Closes idle streams, and frees the write lock of a stream whose client has gone. It measures
   * time by counting its own ticks, because the wall clock can jump.
   */
  readonly expire: Effect.Effect<never> = Effect.forever(Effect.gen({ self: this }, function*() {
    yield* Effect.sleep(tickMs)
    for (const ofToken of this.#kept.values()) {
      for (const [baton, kept] of ofToken) {
        const { connection, presence } = kept.stream
        presence.onIdle(tickMs)
        if (presence.isGone) connection.yieldLock()
        kept.leftMs -= tickMs
        if (kept.leftMs < 0 && ofToken.delete(baton)) yield* connection.close
      }
    }
  }))
}
