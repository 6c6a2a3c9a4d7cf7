/**
 * Runs the SQL reads of one database. A statement is *brief* if it can't take long, such as a
 * lookup by key. Once a first run in a child process has shown that a statement is brief, later
 * runs use the server's own thread. All other statements run in child processes, under a time
 * limit.
 */
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import { type Head, type Options, Reader } from "../../engine/Reader.ts"
import type { Outcome, Statement } from "../../model/Messages.ts"
import { TextCache } from "../../model/TextCache.ts"
import { closed, type Host, HostError, inThread, type MakeHost } from "../SqliteProcess.ts"
import type { Checkpoints } from "./Checkpoints.ts"
import { ReadQueue } from "./ReadQueue.ts"

export class Readers {
  readonly #options: Options
  readonly #isInThread: boolean
  /** Closed while there is no file to read. */
  readonly #present: Latch.Latch
  readonly #queue: ReadQueue<Host<"Reader">>
  readonly #checkpoints: Checkpoints
  readonly #brief = new TextCache<boolean>()
  #schema = 0
  #own: Reader | undefined

  constructor(options: Options, makeHost: MakeHost, present: Latch.Latch, checkpoints: Checkpoints) {
    this.#checkpoints = checkpoints
    this.#present = present
    this.#options = options
    this.#isInThread = makeHost === inThread
    this.#queue = new ReadQueue(() => makeHost(() => ({ role: "Reader", options: this.#options })))
  }

  /**
   * Runs a statement in this thread if it is known to be brief. Returns `undefined` if the caller
   * must use `read` instead. See `Reader.run` for the arguments.
   */
  readAtOnce(statement: Statement, head: Head, isCurrent: boolean): Outcome | undefined {
    if (head.schema !== this.#schema) this.#brief.clear()
    this.#schema = head.schema
    if (this.#brief.get(statement.sql) !== true) return undefined
    const reader = this.#own ??= new Reader({ ...this.#options, isInServer: true })
    if (!this.#isInThread) reader.holdForTick(head.revision)
    const [outcome] = reader.run(statement, head, isCurrent)
    if (outcome._tag !== "Failed" || outcome.reason !== "Limit") return outcome
    this.#brief.set(statement.sql, false)
    return undefined
  }

  #ifPresent<A>(call: () => Effect.Effect<A, HostError>): Effect.Effect<A, HostError> {
    return Effect.suspend(() => this.#present.isOpen() ? call() : Effect.fail(new HostError(closed)))
  }

  read(statement: Statement, { revision, schema }: Head, limitMs: number): Effect.Effect<Uint8Array, HostError> {
    const { sql } = statement
    const answered = this.#queue.run({
      sql,
      limitMs,
      run: (host, timed) =>
        this.#checkpoints.around(this.#ifPresent(() => host.call("read", [statement, revision, schema], timed))),
      estimate: (host, timed) => this.#ifPresent(() => host.call("estimate", [sql, schema], timed))
    })
    return Effect.map(answered, ({ isBrief, reply }) => {
      if (isBrief && schema === this.#schema) this.#brief.set(sql, true)
      return reply
    })
  }

  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.#own?.close()
    this.#own = undefined
    this.#brief.clear()
    return Effect.forEach(this.#queue.hosts, ({ stop }) => stop, { concurrency: "unbounded", discard: true })
  })
}
