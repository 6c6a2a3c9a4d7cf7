/**
 * Limits, for each connection, the memory for answers that are computed but not yet sent. At
 * `unreadBytesMax`, new calls on the connection wait, and answers that don't fit are replaced by an
 * error. The client then asks for those answers again.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Latch from "effect/Latch"
import { answersBytesMax } from "../../services/client/Connection.ts"

export const unreadBytesMax = 32 << 20

/** Reserves room for an answer of this size. Returns false if the answer does not fit. */
export type Room = (bytes: number) => boolean

type RequestId = string | number

/** A call of a client. */
export interface Call {
  readonly client: { readonly id: number }
  readonly requestId: RequestId
}

interface Connected {
  bytes: number
  readonly byCall: Map<RequestId, { bytes: number }>
}

export class ResponseBudget {
  readonly #connected = new Map<number, Connected>()
  readonly #released = Latch.makeUnsafe()

  /** Returns how many bytes are held for a connection. */
  bytesOf(client: number): number {
    return this.#connected.get(client)?.bytes ?? 0
  }

  /**
   * Waits until the connection has room for answers, then runs `call`, which reserves room for each
   * answer.
   */
  answering<A, E>(by: Call, call: (room: Room) => Effect.Effect<A, E>): Effect.Effect<A, E> {
    const isFull = () => this.bytesOf(by.client.id) >= unreadBytesMax
    const whileFull = Effect.whileLoop({
      while: isFull,
      body: () => {
        this.#released.closeUnsafe()
        return this.#released.await
      },
      step: () => {}
    })
    const called = Effect.suspend(() => call(this.#room(by)))
    const answered = Effect.suspend(() => isFull() ? Effect.andThen(whileFull, called) : called)
    return Effect.onExitPrimitive(answered, (exit) => {
      if (Exit.hasInterrupts(exit)) this.sent(by.client.id, by.requestId)
      return undefined
    })
  }

  /** Releases the room of a call whose answers are on their way, or will never be sent. */
  sent(client: number, requestId: RequestId): void {
    const known = this.#connected.get(client)
    const its = known?.byCall.get(requestId)
    if (known === undefined || its === undefined) return
    known.byCall.delete(requestId)
    known.bytes -= its.bytes
    if (known.byCall.size === 0) this.#connected.delete(client)
    this.#released.openUnsafe()
  }

  /**
   * Returns the function that reserves memory for the answers of one call. It refuses an answer
   * once the call's answers exceed `answersBytesMax`, or if the connection's unsent answers would
   * exceed `unreadBytesMax`. If nothing is unsent, an answer of any size fits.
   */
  #room({ client: { id }, requestId }: Call): Room {
    const known = this.#connected.get(id) ?? { bytes: 0, byCall: new Map<RequestId, { bytes: number }>() }
    const its = { bytes: 0 }
    known.byCall.set(requestId, its)
    this.#connected.set(id, known)
    return (bytes) => {
      if (its.bytes > answersBytesMax || (known.bytes > 0 && known.bytes + bytes > unreadBytesMax)) return false
      its.bytes += bytes
      known.bytes += bytes
      return true
    }
  }
}
