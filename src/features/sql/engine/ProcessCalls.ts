/**
 * Defines the calls that a server makes to a SQLite connection, and their answers. The connection
 * can be in a child process, so this file also encodes both as frames for a pipe.
 */
import { Buffer } from "node:buffer"
import { deserialize, serialize } from "node:v8"
import { propertiesOf } from "../../../support/Properties.ts"
import { syncCodes, TimeLimitReached } from "./Failures.ts"

export interface Call {
  readonly method: string
  readonly values: ReadonlyArray<unknown>
  /**
   * If true, the child process skips this call once the `canWait` calls that it received together
   * with it have taken longer than `holdUpMs` in total. Its answer is then a `Trouble` with
   * `isPassedOver`.
   */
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

/** The result of a call, or its error. `ms` is the time that the call has taken. */
export type Answer = ({ readonly value: unknown } | { readonly trouble: Trouble }) & { readonly ms?: number }

/** After this many milliseconds of calls, the process skips further ones that have `canWait`. */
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
    const { errcode: code = 0, message: text = error, name } = propertiesOf(error)
    const errcode = Number(code)
    const message = String(text)
    if (name === "FailedSync" || syncCodes.has(errcode)) {
      return { trouble: { message, isFatal: true, isFailedSync: true } }
    }
    const isDamaged = damaged.has(errcode & 0xff)
    return { trouble: { message, isFatal: isDamaged || name === "Fatal", isDamaged } }
  }
}

/**
 * The kinds of frames. A call of `run` with bytes, and an answer with bytes, are sent raw. Every
 * write needs these two frames, so they avoid V8's serializer, which is slow. All other messages
 * use the serializer.
 */
const kinds = { serialized: 0, run: 1, bytes: 2 } as const

/** A frame is `length u32 · kind u8 · ms f64 · body`. The length counts the bytes after it. */
const kindAt = 4
const msAt = 5
const bodyAt = 13

const frameOf = (kind: number, body: Uint8Array, ms = 0): Buffer => {
  const frame = Buffer.allocUnsafe(bodyAt + body.length)
  frame.writeUInt32BE(frame.length - kindAt)
  frame[kindAt] = kind
  frame.writeDoubleBE(ms, msAt)
  frame.set(body, bodyAt)
  return frame
}

export const toFrame = (message: unknown): Buffer => frameOf(kinds.serialized, serialize(message))

export const callToFrame = (call: Call): Buffer => {
  const { canWait, method, values } = call
  const isPlain = method === "run" && canWait === true && values.length === 1
  return isPlain && values[0] instanceof Uint8Array ? frameOf(kinds.run, values[0]) : toFrame(call)
}

export const answerToFrame = (answer: Answer): Buffer =>
  "value" in answer && answer.value instanceof Uint8Array
    ? frameOf(kinds.bytes, answer.value, answer.ms)
    : toFrame(answer)

const fromFrame = (frame: Buffer): unknown => {
  if (frame[kindAt] === kinds.serialized) return deserialize(frame.subarray(bodyAt))
  const body = new Uint8Array(frame.buffer, frame.byteOffset + bodyAt, frame.length - bodyAt)
  return frame[kindAt] === kinds.run
    ? { method: "run", values: [body], canWait: true } satisfies Call
    : { value: body, ms: frame.readDoubleBE(msAt) } satisfies Answer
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
      messages.push(fromFrame(rest.subarray(0, this.#needed)) as A)
      rest = rest.subarray(this.#needed)
    }
    this.#pieces = rest.length === 0 ? [] : [rest]
    this.#bytes = rest.length
    return messages
  }
}
