/**
 * Answers reads. A statement without a loop runs in the server's own thread, once a process has
 * found out that it has none. All others run in processes, under the time limit.
 */
import * as Effect from "effect/Effect"
import type { Head } from "../engine/Journal.ts"
import { Reader } from "../engine/Reader.ts"
import type { Statement } from "../model/Messages.ts"
import { TextCache } from "../model/TextCache.ts"
import type { Host, HostError, MakeHost } from "./Host.ts"

/** The most processes for reads. Each starts when the others are busy. */
const processesMax = 4

export class Readers {
  readonly #path: string
  readonly #hosts: ReadonlyArray<Host<"Reader">>
  readonly #brief = new TextCache<true>()
  #schema = 0
  #own: Reader | undefined

  constructor(path: string, makeHost: MakeHost) {
    this.#path = path
    this.#hosts = Array.from({ length: processesMax }, () => makeHost(() => ({ role: "Reader", options: { path } })))
  }

  /** Returns the reply, if the statement is known to be brief. */
  readAtOnce(statement: Statement, { revision, schema }: Head): Uint8Array | undefined {
    if (schema !== this.#schema) this.#brief.clear()
    this.#schema = schema
    if (this.#brief.get(statement.sql) === undefined) return undefined
    return (this.#own ??= new Reader({ path: this.#path })).read(statement, revision, schema).reply
  }

  read(statement: Statement, { revision, schema }: Head, limitMs: number): Effect.Effect<Uint8Array, HostError> {
    const host = this.#hosts.reduce((best, one) => one.load() < best.load() ? one : best)
    return Effect.map(host.call("read", [statement, revision, schema], limitMs), ({ isBrief, reply }) => {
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
