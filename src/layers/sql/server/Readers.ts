/**
 * Answers reads. A statement without a loop runs in the server's own thread, once a process has
 * found out that it has none. All others run in processes, under the time limit.
 */
import * as Effect from "effect/Effect"
import type * as Latch from "effect/Latch"
import { type Head, Reader } from "../engine/Reader.ts"
import type { Outcome, Statement } from "../model/Messages.ts"
import { TextCache } from "../model/TextCache.ts"
import type { Checkpoints } from "./Checkpoints.ts"
import { closed, type Host, HostError, inThread, type MakeHost } from "./Host.ts"
import { Scheduler } from "./Scheduler.ts"

/** The most slow reads that run at the same time. Each process starts when it is needed. */
const slowReadsMax = 3

export class Readers {
  readonly #path: string
  readonly #isInThread: boolean
  /** Closed while there is no file to read. */
  readonly #present: Latch.Latch
  readonly #hosts: ReadonlyArray<Host<"Reader">>
  readonly #scheduler: Scheduler<Host<"Reader">>
  readonly #checkpoints: Checkpoints
  readonly #brief = new TextCache<true>()
  #schema = 0
  #own: Reader | undefined

  constructor(path: string, makeHost: MakeHost, present: Latch.Latch, checkpoints: Checkpoints) {
    this.#checkpoints = checkpoints
    this.#present = present
    this.#path = path
    this.#isInThread = makeHost === inThread
    const open = (): Host<"Reader"> => makeHost(() => ({ role: "Reader", options: { path } }))
    this.#hosts = Array.from({ length: slowReadsMax }, open)
    const shared = open()
    this.#scheduler = new Scheduler(shared, this.#hosts)
    this.#hosts = [shared, ...this.#hosts]
  }

  /** Returns the outcome, if the statement is known to be brief. See `Reader.run`. */
  readAtOnce(statement: Statement, head: Head, isCurrent: boolean): Outcome | undefined {
    if (head.schema !== this.#schema) this.#brief.clear()
    this.#schema = head.schema
    if (this.#brief.get(statement.sql) === undefined) return undefined
    // SQLite's temporary folder is a setting of the whole process, which may be the user's program.
    const reader = this.#own ??= new Reader({ path: this.#path, isInMemory: true })
    if (!this.#isInThread) reader.holdForTick()
    return reader.run(statement, head, isCurrent)[0]
  }

  read(statement: Statement, { revision, schema }: Head, limitMs: number): Effect.Effect<Uint8Array, HostError> {
    const answered = this.#scheduler.run(
      [statement],
      limitMs,
      (host, timed) =>
        this.#checkpoints.around(Effect.suspend(() =>
          this.#present.isOpen()
            ? host.call("read", [statement, revision, schema], timed)
            : Effect.fail(new HostError(closed))
        ))
    )
    return Effect.map(answered, ({ isBrief, reply }) => {
      if (isBrief && schema === this.#schema) this.#brief.set(statement.sql, true)
      return reply
    })
  }

  readonly stop: Effect.Effect<void> = Effect.suspend(() => {
    this.#own?.close()
    this.#own = undefined
    this.#brief.clear()
    return Effect.forEach(this.#hosts, ({ stop }) => stop, { concurrency: "unbounded", discard: true })
  })
}
