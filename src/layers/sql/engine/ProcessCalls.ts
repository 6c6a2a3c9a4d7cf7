/** The calls with which a server uses a connection, and their frames between two processes. */
import { Buffer } from "node:buffer"
import { deserialize, serialize } from "node:v8"
import { syncCodes, TimeLimitReached } from "./Failures.ts"

export interface Call {
  readonly method: string
  readonly values: ReadonlyArray<unknown>
  /** The process passes over such a call if those before it have taken long. */
  readonly canWait?: boolean
}

/** An error of this machine, such as a full disk. */
export interface Trouble {
  readonly message: string
  /** True if trying again won't help. */
  readonly isFatal: boolean
  readonly isDamaged?: boolean
  readonly isFailedSync?: boolean
  readonly isTimeout?: boolean
  /** The process has ended by itself, perhaps during the call. */
  readonly hasEnded?: boolean
  /** The call has not begun, and its caller should send it again. */
  readonly isPassedOver?: boolean
}

/** `ms` is the time that the call has taken. */
export type Answer = ({ readonly value: unknown } | { readonly trouble: Trouble }) & { readonly ms?: number }

/** Calls that take so many milliseconds hold up those behind them. */
export const holdUpMs = 50

export const passedOver: Answer = { trouble: { message: "other calls took long", isFatal: false, isPassedOver: true } }

export const timedOut: Trouble = { message: "the time limit is reached", isFatal: false, isTimeout: true }

/** SQLite's codes for a damaged file. */
const damaged: ReadonlySet<number> = new Set([11, 26])

/** Runs a call on the object that `target` returns, which may open it first. */
export const perform = (target: () => object, { method, values }: Call): Answer => {
  try {
    const object = target()
    return { value: Reflect.apply(Reflect.get(object, method), object, values) }
  } catch (error) {
    if (error instanceof TimeLimitReached) return { trouble: timedOut }
    const { errcode = 0, message = String(error), name } = Object(error)
    if (name === "FailedSync" || syncCodes.has(errcode)) {
      return { trouble: { message, isFatal: true, isFailedSync: true } }
    }
    const isDamaged = damaged.has(errcode & 0xff)
    return { trouble: { message, isFatal: isDamaged || name === "Fatal", isDamaged } }
  }
}

/** Returns `length u32 · message`. */
export const toFrame = (message: unknown): Buffer => {
  const body = serialize(message)
  const frame = Buffer.allocUnsafe(4 + body.length)
  frame.writeUInt32BE(body.length)
  body.copy(frame, 4)
  return frame
}

/** Splits a stream into messages. */
export class Frames<A> {
  #pieces: Array<Buffer> = []
  #bytes = 0
  #needed = 4

  /** Returns the messages that `piece` completes. They may share its memory. */
  add(piece: Buffer): Array<A> {
    this.#pieces.push(piece)
    this.#bytes += piece.length
    if (this.#bytes < this.#needed) return []
    let rest = this.#pieces.length === 1 ? piece : Buffer.concat(this.#pieces)
    const messages: Array<A> = []
    for (;;) {
      this.#needed = rest.length < 4 ? 4 : 4 + rest.readUInt32BE()
      if (rest.length < this.#needed) break
      messages.push(deserialize(rest.subarray(4, this.#needed)))
      rest = rest.subarray(this.#needed)
    }
    this.#pieces = rest.length === 0 ? [] : [rest]
    this.#bytes = rest.length
    return messages
  }
}
