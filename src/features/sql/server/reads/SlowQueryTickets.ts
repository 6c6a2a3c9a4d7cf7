/**
 * Keeps the answers of slow statements until their clients fetch them. Clients send reads in
 * batches and expect an answer within a second. So a slow statement is first answered with a
 * ticket: an id with which the client asks for the result.
 */
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import { randomUUID } from "node:crypto"
import { statementBytes } from "../../model/Limits.ts"
import { failed, replies } from "../../model/Messages.ts"

/** The time after which a statement gets a ticket, in milliseconds. */
const promptMs = 50

/** The time after which a ticket ends if its client doesn't ask, in milliseconds. */
const keptMs = 15_000

const ticketsMax = 10_000

/** The most bytes of answers that are kept until their clients fetch them. */
const unfetchedBytesMax = 128 << 20

const noRoom = failed("Limit", "too many large results are waiting on this server; try again, and send fewer at once")

const tooMany = failed(
  "Limit",
  `${ticketsMax} slow statements are waiting on this server; try again later, and send fewer at once`
)

/** The reply after which a client sends its slow query again. */
export const noTicket = replies.encode({ _tag: "NoTicket" })

interface Ticket {
  fiber: Fiber.Fiber<Uint8Array>
  readonly expiry: NodeJS.Timeout
  bytes: number
}

export class SlowQueryTickets {
  readonly #open = new Map<string, Ticket>()
  #bytes = 0

  #end(ticket: string): void {
    const { bytes = 0, expiry, fiber } = this.#open.get(ticket) ?? {}
    this.#bytes -= bytes
    this.#open.delete(ticket)
    clearTimeout(expiry)
    fiber?.interruptUnsafe()
  }

  #count(ticket: string, bytes: number): void {
    const found = this.#open.get(ticket)
    if (found === undefined) return
    if (this.#bytes + bytes > unfetchedBytesMax && bytes > statementBytes.min) {
      found.fiber = Effect.runFork(Effect.succeed(noRoom))
    } else {
      found.bytes = bytes
      this.#bytes += bytes
    }
  }

  #issue(fiber: Fiber.Fiber<Uint8Array>): Uint8Array {
    if (this.#open.size >= ticketsMax) {
      fiber.interruptUnsafe()
      return tooMany
    }
    const ticket = randomUUID()
    this.#open.set(ticket, { fiber, bytes: 0, expiry: setTimeout(() => this.#end(ticket), keptMs).unref() })
    fiber.addObserver((exit) => this.#count(ticket, Exit.isSuccess(exit) ? exit.value.length : 0))
    return replies.encode({ _tag: "Slow", ticket })
  }

  /** Returns the reply of `answer`, or a ticket for it. */
  run(answer: Effect.Effect<Uint8Array>): Effect.Effect<Uint8Array> {
    return Effect.contextWith((context: Context.Context<never>) =>
      Effect.callback((resume) => {
        const fiber = Effect.runForkWith(context)(answer)
        const exit = fiber.pollUnsafe()
        if (exit !== undefined) return resume(exit)
        // Use a real timer instead of Effect's clock. Only statements in other processes get here,
        // and no test clock controls how long they take.
        const timer = setTimeout(() => {
          ignore()
          resume(Effect.succeed(this.#issue(fiber)))
        }, promptMs)
        const ignore = fiber.addObserver((ended) => {
          clearTimeout(timer)
          resume(ended)
        })
        return Effect.sync(() => fiber.interruptUnsafe())
      })
    )
  }

  fetch(ticket: string): Effect.Effect<Uint8Array> {
    const found = this.#open.get(ticket)
    if (found === undefined) return Exit.succeed(noTicket)
    const exit = found.fiber.pollUnsafe()
    if (exit === undefined) found.expiry.refresh()
    else this.#end(ticket)
    return exit ?? Exit.succeed(replies.encode({ _tag: "Slow", ticket }))
  }

  close(): void {
    for (const ticket of this.#open.keys()) this.#end(ticket)
  }
}
