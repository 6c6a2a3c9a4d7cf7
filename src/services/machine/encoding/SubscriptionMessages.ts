/** The requests and messages of subscriptions to a machine from `StateMachine.make`. */
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { areSame } from "../../../support/Bytes.ts"
import { type Codec, codec, isFramed } from "./ValueCodec.ts"

/** Makes a codec at its first use, because most programs need none. */
const lazy = <T>(schema: Schema.Codec<T, unknown>): Codec<T> => {
  let made: Codec<T> | undefined
  return {
    encode: (value) => (made ??= codec(schema)).encode(value),
    decode: (bytes) => (made ??= codec(schema)).decode(bytes)
  }
}

/**
 * A log index. This isn't `Schema.Int`, because that has a check, and any check in a message makes
 * Effect's parser visit and copy all the message's events. Both schemas give the same bytes for
 * numbers of up to 48 bits, which is enough for an index.
 */
const Index = Schema.Number

const Emitted = Schema.Struct({ index: Index, events: Schema.Array(Schema.Uint8Array) })

/** The encoded events of one entry. */
export type Emitted = typeof Emitted.Type

export const emitted: Codec<ReadonlyArray<Emitted>> = lazy(Schema.Array(Emitted))

const Request = Schema.Union([
  Schema.TaggedStruct("Events", { after: Schema.Int }),
  /**
   * Answers come from the state at log index `from` or later. With `isExact`, each answer reports
   * exactly the index of the state that it was computed from.
   */
  Schema.TaggedStruct("Watch", {
    query: Schema.Uint8Array,
    from: Schema.Int,
    isExact: Schema.Boolean
  })
])
export type Request = typeof Request.Type

export const requests: Codec<Request> = lazy(Request)

/** Decodes the request for a subscription. Returns `undefined` if the bytes aren't one. */
export const requestIn = (bytes: Uint8Array): Request | undefined =>
  isFramed(bytes) ? Result.getOrUndefined(Result.try(() => requests.decode(bytes))) : undefined

const Message = Schema.Union([
  Schema.TaggedStruct("Opened", {}),
  Schema.TaggedStruct("Events", { all: Schema.Array(Emitted) }),
  Schema.TaggedStruct("Compacted", { index: Index }),
  Schema.TaggedStruct("Answer", { reply: Schema.Uint8Array, index: Index })
])
export type Message = typeof Message.Type

export const messages: Codec<Message> = lazy(Message)

/**
 * The query for the log index of the last entry that the machine has applied. The answer is 0 while
 * the cluster's feature level is below `firstLevel.ownMachines`.
 */
export const positionQuery: Uint8Array = new TextEncoder().encode("\0titan position")

export const isPositionQuery = (query: Uint8Array): boolean => query[0] === 0 && areSame(query, positionQuery)

export const positions: Codec<number> = lazy(Schema.Int)
