/**
 * Sends the messages of subscriptions, with limits for each connection. The client acknowledges
 * each batch, so a subscription that is read slowly holds one batch and delays no other. If the
 * client reads nothing at all, `sendingBytesMax` limits what waits for the whole connection.
 */
import * as Effect from "effect/Effect"
import type * as Fiber from "effect/Fiber"
import type * as Pull from "effect/Pull"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import { inSlices, perTurn } from "../../../services/scheduling/Slices.ts"
import { LinkedSet } from "../../../support/LinkedMap.ts"
import * as ByteLists from "../../wire/ByteLists.ts"
import type { Call } from "../ResponseBudget.ts"

/** The most subscriptions of one connection. */
export const subscriptionsMax = 10_000

/**
 * Approximate size limit of a batch, in bytes. Other answers on the connection wait while a batch
 * is sent, so it must not be large.
 */
const batchBytesMax = 256 << 10

/** The longest message of a subscription, in bytes. A message of this size fits into one frame. */
export const messageBytesMax = 32 << 20

/** Approximate limit for the batches of one connection that are being sent, in bytes. */
const sendingBytesMax = 4 << 20

type Messages = readonly [Uint8Array, ...Array<Uint8Array>]

const tooLarge = ({ length }: Uint8Array): SubscriptionFailed =>
  new SubscriptionFailed({
    reason: "Refused",
    message:
      `a message of ${length} bytes is too large to be sent; the limit is ${messageBytesMax}, so watch less at a time`
  })

const tooMany = new SubscriptionFailed({
  reason: "TooMany",
  message: `a connection has at most ${subscriptionsMax} subscriptions; end some, or use another client`
})

/**
 * Returns how many messages, starting at the index `from`, fit into one batch. It is at least 1.
 */
const batchLength = (messages: ReadonlyArray<Uint8Array>, from: number): number => {
  let bytes = 0
  for (let i = from; i < messages.length; i++) {
    bytes += 4 + (messages[i]?.length ?? 0)
    if (bytes > batchBytesMax) return Math.max(1, i - from)
  }
  return messages.length - from
}

/**
 * The most subscriptions that begin in one turn of the event loop. When a server fails, its clients
 * reopen thousands of subscriptions at the remaining servers at the same moment.
 */
const begunMax = 64

/** The most subscriptions that end together. Ending 10,000 at once would take 0.2 s. */
const endedMax = 100

/** The subscriptions of one connection. */
class Connected {
  readonly onEmpty: () => void
  readonly #subscriptions = new Map<Call["requestId"], Fiber.Fiber<unknown, unknown>>()
  /** The size of the batch that each subscription is sending. */
  readonly #sending = new Map<Call["requestId"], number>()
  #sendingBytes = 0
  /** Batches that wait, in the order in which they will be sent. */
  readonly #waiting = new LinkedSet<() => void>()

  constructor(onEmpty: () => void) {
    this.onEmpty = onEmpty
  }

  get isFull(): boolean {
    return this.#subscriptions.size >= subscriptionsMax
  }

  /** The fibers that serve the subscriptions. */
  get fibers(): Iterable<Fiber.Fiber<unknown, unknown>> {
    return this.#subscriptions.values()
  }

  began(requestId: Call["requestId"], fiber: Fiber.Fiber<unknown, unknown>): void {
    this.#subscriptions.set(requestId, fiber)
  }

  ended(requestId: Call["requestId"]): void {
    this.sent(requestId)
    this.#subscriptions.delete(requestId)
    if (this.#subscriptions.size === 0) this.onEmpty()
  }

  /** Waits until a batch of this size may be sent. */
  room(requestId: Call["requestId"], bytes: number): Effect.Effect<void> {
    return Effect.callback((resume) => {
      const begin = (): void => {
        this.#sending.set(requestId, bytes)
        this.#sendingBytes += bytes
        resume(Effect.void)
      }
      if (this.#sendingBytes < sendingBytesMax) return begin()
      this.#waiting.add(begin)
      return Effect.sync(() => void this.#waiting.delete(begin))
    })
  }

  /**
   * Call this when a subscription's batch has been sent, or never will be. It frees the batch's
   * room, and lets waiting batches go.
   */
  sent(requestId: Call["requestId"]): void {
    this.#sendingBytes -= this.#sending.get(requestId) ?? 0
    this.#sending.delete(requestId)
    while (this.#sendingBytes < sendingBytesMax) {
      const { first } = this.#waiting
      if (first === undefined) return
      this.#waiting.delete(first)
      first()
    }
  }
}

export class SubscriptionFlow {
  readonly #connected = new Map<number, Connected>()
  readonly #beginning = perTurn(begunMax)

  /**
   * Returns the stream that answers a `Subscribe` call: first an empty batch, which confirms the
   * subscription, and then the batches of messages.
   */
  readonly serve = <E>(
    call: Call,
    messages: Stream.Stream<Uint8Array, E>
  ): Stream.Stream<Uint8Array, E | SubscriptionFailed> =>
    Stream.unwrap(Effect.as(this.#beginning, confirmed(this.batches(call, messages))))

  /**
   * Returns the batches to send for a subscription, each encoded by `ByteLists`. Takes the next
   * messages only when the client has acknowledged the batches before.
   */
  readonly batches = <E>(
    { client: { id }, requestId }: Call,
    messages: Stream.Stream<Uint8Array, E>
  ): Stream.Stream<Uint8Array, E | SubscriptionFailed> =>
    Stream.transformPull(messages, (pull, scope) =>
      Effect.withFiber((fiber) => {
        const connected = this.#connected.get(id) ?? new Connected(() => this.#connected.delete(id))
        if (connected.isFull) return Effect.fail(tooMany)
        this.#connected.set(id, connected)
        connected.began(requestId, fiber)
        const next = Effect.tap(batching(pull), (batch) => connected.room(requestId, batch.length))
        return Effect.as(
          Scope.addFinalizer(scope, Effect.sync(() => connected.ended(requestId))),
          Effect.map(next, (batch): Messages => [batch])
        )
      }))

  /** Ends the subscriptions of a client that has left, some at a time. */
  readonly end = (client: number): Effect.Effect<void> =>
    Effect.suspend(() => {
      const fibers = Array.from(this.#connected.get(client)?.fibers ?? [])
      return inSlices(() => {
        for (const fiber of fibers.splice(-endedMax)) fiber.interruptUnsafe()
        return fibers.length > 0
      })
    })

  /** Called when a batch is on its way, or will never be sent. */
  sent(client: number, requestId: Call["requestId"]): void {
    this.#connected.get(client)?.sent(requestId)
  }
}

/**
 * Begins with an empty batch, which tells the client that the subscription is open. The first
 * message may take days.
 */
const confirmed = <E>(batches: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E> =>
  Stream.transformPull(batches, (pull) => {
    let isFirst = true
    return Effect.succeed(Effect.suspend(() => {
      if (!isFirst) return pull
      isFirst = false
      return Effect.succeed<Messages>([new Uint8Array(0)])
    }))
  })

/** Returns a pull of encoded batches. */
const batching = <E>(pull: Pull.Pull<Messages, E>): Pull.Pull<Uint8Array, E | SubscriptionFailed> => {
  let messages: ReadonlyArray<Uint8Array> = []
  let at = 0
  const take = (): Effect.Effect<Uint8Array, SubscriptionFailed> => {
    const batch = messages.slice(at, at + batchLength(messages, at))
    const [first] = batch
    if (first !== undefined && first.length > messageBytesMax) return Effect.fail(tooLarge(first))
    at += batch.length
    return Effect.succeed(ByteLists.encode(batch))
  }
  return Effect.suspend(() => {
    if (at < messages.length) return take()
    return Effect.flatMap(pull, (pulled) => {
      messages = pulled
      at = 0
      return take()
    })
  })
}
