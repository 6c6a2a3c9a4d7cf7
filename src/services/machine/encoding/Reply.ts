/**
 * Encodes the replies of typed state machines to commands and queries, and turns failed ones into
 * errors.
 *
 * ```
 * reply = 0 · encoded value | 1 · optional reason (the request is unreadable) | 2 · message, UTF-8, padded with zeros   (the request failed)
 *       | "\u0003too new" · JSON of `TooNew`
 * keyed = reply | 7 · version u16 · the first reply to the key | 8 (the key had another payload)
 *       | 8 · 1 (the leader can't compare the payloads; clients before 0.7.0 read it as 8)
 * ```
 *
 * Clients that don't know the replies that begin with 2 or 3 treat them like 1 (unreadable), which
 * has the same outcome: not applied. `keyed` is the reply to a command with an idempotency key.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { concat, startsWith } from "../../../support/Bytes.ts"
import * as ShortBytes from "../../../support/ShortBytes.ts"
import * as ErrorIdentity from "../../errors/ErrorIdentity.ts"
import * as ErrorResponse from "../../errors/ErrorResponse.ts"
import { withoutOutcome } from "../../errors/OutcomePrefix.ts"
import type { Codec } from "./ValueCodec.ts"

/**
 * The state machine refused a command or a query, and nothing was changed.
 *
 * **Details**
 *
 * `reason` says what refused it, if that is known:
 *
 * - `Unencodable`: the caller's schema. Nothing was sent.
 * - `Unreadable`: the servers can't read the request, or the caller couldn't read the reply. They
 *   may have different versions of the state machine.
 * - `TooNew`: the leader, because some members don't support the command yet. `servers` names them.
 *   Upgrade or start them, and send the command again. Without `servers`, the cluster has not yet
 *   switched to the caller's version of the machine.
 * - `Failed`: `apply` or `respond` threw, or returned a value that its schema refuses. `message`
 *   has the error.
 * - `KeyReused`: a `Machine` has run a command with the same idempotency key and another payload.
 *
 * **Example** (Distinguishing a bug in `apply` from a request that the servers can't read)
 *
 * ```ts
 * import type { StateMachine } from "titan-raft"
 *
 * const advice = ({ message, reason }: StateMachine.Malformed): string =>
 *   reason === "Failed" ? `fix the state machine: ${message}` : message
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class Malformed extends Schema.TaggedError<Malformed>()("Malformed", {
  message: Schema.String,
  outcome: Schema.tag("not-applied"),
  reason: Schema.optionalKey(Schema.Literals(["Unencodable", "Unreadable", "TooNew", "Failed", "KeyReused"])),
  servers: Schema.optionalKey(Schema.Array(Schema.String)),
  /** The position of the invalid item in its batch, from 0. */
  position: Schema.optionalKey(Schema.Int)
}) {
  [ErrorResponse.symbol]() {
    const { _tag, message, outcome, reason } = this
    if (reason === "Failed") return Effect.fail(this)
    return reason === "Unencodable"
      ? ErrorResponse.respond({ _tag: "BadRequest", message: withoutOutcome(message), outcome })
      : ErrorResponse.respond({ _tag, message, outcome })
  }
}

ErrorIdentity.share({ Malformed })

/** The first byte of the reply to a request that succeeded. */
export const understood = 0

/** The reply to a request that the state machine cannot read. */
export const unreadable: Uint8Array = Uint8Array.of(1)

export const isUnreadable = (reply: Uint8Array): boolean => reply.length === 1 && reply[0] === unreadable[0]

/**
 * Returns the reply "unreadable" with a reason. Only a leader that refuses a command may use it.
 * `apply` must not, because client sessions keep the replies of `apply` in the replicated state, so
 * those replies must be equal on all servers.
 */
export const unreadableBecause = (reason: string): Uint8Array => new TextEncoder().encode(`\u0001${reason}`)

/**
 * The leader's reply to a command that its schema refuses. Clients may resend a command after a
 * plain "unreadable", but not after a reply with a reason, such as this one.
 */
export const refusedBySchema: Uint8Array = unreadableBecause(
  "the leader's schema refuses this command. Its program has other checks than the client's, or its definition "
    + "takes no idempotency keys. Give the client and the servers the same schemas"
)

/**
 * An "unreadable" reply with a general explanation, which stands in for a reply that gives no
 * reason.
 */
export const withoutReason: Uint8Array = unreadableBecause(
  "the servers cannot read this request. Check the machine's name: one in the option machines needs it, and "
    + "servers with the option stateMachine have no names and no store. Or they run another version of the state machine: "
    + "upgrade all servers before you send new kinds of requests"
)

/**
 * Advice that the client appends to the message of `withoutReason`. It can't be a part of that
 * reply, because servers send the reply and clients recognize it by its exact bytes.
 */
const aloneAdvice = ". The client of a Machine needs layerClient({ alone: true }) exactly if it runs without the store"

const failed = 2

/**
 * The reply with which the machine itself refuses a request from a token with limited rights, for
 * example because the permission depends on the present state.
 */
export const denied: Uint8Array = Uint8Array.of(4)

/**
 * The reply to a command that is still running. The client then polls by sending the command again
 * with the same session and sequence number.
 */
export const running: Uint8Array = Uint8Array.of(5)

export const isRunning = (reply: Uint8Array): boolean => reply.length === 1 && reply[0] === running[0]

export const isDenied = (reply: Uint8Array): boolean => reply.length === 1 && reply[0] === denied[0]

/**
 * The answer to a repeated command: the reply that its idempotency key got the first time, and the
 * version of the machine that gave it.
 */
export interface Repeated {
  readonly version: number
  readonly reply: Uint8Array
}

const repeatedMark = 7

export const repeated = ({ reply, version }: Repeated): Uint8Array =>
  concat([Uint8Array.of(repeatedMark, version >> 8, version), reply])

export const repeatedIn = (bytes: Uint8Array): Repeated | undefined =>
  bytes[0] === repeatedMark ? { version: 256 * (bytes[1] ?? 0) + (bytes[2] ?? 0), reply: bytes.slice(3) } : undefined

const keyReusedMark = 8

export const keyReused: Uint8Array = Uint8Array.of(keyReusedMark)

export const isKeyReused = (reply: Uint8Array): boolean => reply[0] === keyReusedMark

/**
 * The reply if a command's idempotency key is already stored, but the leader can't tell whether the
 * payload is the same, or whether the stored reply has the present type. Only a leader gives this
 * reply, never `apply`, because it depends on the leader's program.
 */
export const keyKnown: Uint8Array = Uint8Array.of(keyReusedMark, 1)

const keyReusedText = "a command with this key and another payload has run already; "
  + "repeat that payload to get its reply. With a new key, the command would run a second time"

/**
 * The size of every reply to a failed request. Sessions keep replies in the replicated state and
 * evict by size, so the size must not depend on the text of an error: versions of Node word the
 * same error differently.
 */
const failureBytes = 512

export const success = (encoded: Uint8Array): Uint8Array => {
  const bytes = new Uint8Array(encoded.length + 1)
  bytes[0] = understood
  bytes.set(encoded, 1)
  return bytes
}

/** Encodes a value as the reply to a request that succeeded. */
export const of = <V>(codec: Codec<V>, value: V, isShared?: boolean): Uint8Array =>
  codec.encodeReply?.(value, isShared) ?? success(codec.encode(value))

export const failure = (message: string): Uint8Array => {
  const bytes = new Uint8Array(failureBytes)
  bytes[0] = failed
  new TextEncoder().encodeInto(message.replaceAll("\0", " "), bytes.subarray(1))
  return bytes
}

/** True for the reply to a command at which `apply` threw. */
export const isFailure = (reply: Uint8Array): boolean => reply[0] === failed && reply.length === failureBytes

const readMessage = (reply: Uint8Array): string => {
  const end = reply.indexOf(0, 1)
  return new TextDecoder().decode(reply.subarray(1, end === -1 ? reply.length : end))
}

const tooNewMark = new TextEncoder().encode("\u0003too new")

const TooNew = Schema.fromJsonString(Schema.Struct({
  message: Schema.String,
  /** The members that don't support the command. */
  servers: Schema.Array(Schema.String)
}))
const encodeTooNew = Schema.encodeSync(TooNew)
const decodeTooNew = Schema.decodeUnknownSync(TooNew)

/** Returns the leader's reply to a command that some members don't support yet. */
export const tooNew = (problem: typeof TooNew.Type): Uint8Array =>
  concat([tooNewMark, new TextEncoder().encode(encodeTooNew(problem))])

export const isTooNew = (reply: Uint8Array): boolean =>
  reply.length > tooNewMark.length && startsWith(reply, tooNewMark)

/** Decodes a reply that `tooNew` has made. */
const readTooNew = (reply: Uint8Array): Malformed => {
  const { message, servers } = decodeTooNew(new TextDecoder().decode(reply.subarray(tooNewMark.length)))
  return new Malformed({ message: `not applied: ${message}`, reason: "TooNew", servers })
}

/** Decodes a reply to its value or its error. */
export const read = <V>(
  reply: Uint8Array,
  codec: Pick<Codec<V>, "decode" | "decodeLong" | "decodeReply">
): Effect.Effect<V, Malformed> => {
  const { decode, decodeLong, decodeReply } = codec
  switch (reply[0]) {
    case understood: {
      // This runs within an effect, which turns an exception into a defect.
      if (decodeReply !== undefined) return Effect.succeed(decodeReply(reply))
      const bytes = reply.length > ShortBytes.lengthMax ? reply.subarray(1) : reply.slice(1)
      return decodeLong?.(bytes) ?? Effect.succeed(decode(bytes))
    }
    case failed:
      return Effect.fail(new Malformed({ message: `not applied: ${readMessage(reply)}`, reason: "Failed" }))
    case repeatedMark:
      return read(reply.slice(3), codec)
    case keyReusedMark:
      return Effect.fail(new Malformed({ message: `not applied: ${keyReusedText}`, reason: "KeyReused" }))
    default: {
      if (isTooNew(reply)) return Effect.suspend(() => Effect.fail(readTooNew(reply)))
      const explained = reply[0] === unreadable[0] && reply.length > 1 ? reply : withoutReason
      const reason = readMessage(explained)
      const advice = reason === readMessage(withoutReason) ? aloneAdvice : ""
      return Effect.fail(new Malformed({ message: `not applied: ${reason}${advice}`, reason: "Unreadable" }))
    }
  }
}

/**
 * V8's whole messages for a lack of stack or memory, which depends on the server's flags and load.
 * A part of a message proves nothing, because it may be a customer's text.
 *
 * V8's fixed limits, such as the greatest length of a string, don't belong here. Every server meets
 * them at the same command, so a large number in a payload would stop all servers.
 */
const shortages: ReadonlySet<string> = new Set(["Maximum call stack size exceeded", "Array buffer allocation failed"])

/**
 * True for an error, such as a stack overflow, that other servers might not get for the same
 * command. This server must then stop, because its state could differ from theirs.
 */
export const isLocal = (error: unknown): boolean => {
  for (let cause = error, depth = 0; cause instanceof Error && depth < 10; cause = cause.cause, depth++) {
    if (cause instanceof RangeError && shortages.has(cause.message)) return true
  }
  return false
}

/** Formats an error without its stack. */
export const describe = (error: unknown): string => {
  try {
    return String(error)
  } catch {
    return "an error without a message"
  }
}
