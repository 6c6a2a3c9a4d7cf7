/**
 * The frames that two servers exchange over a bare connection, which is an upgraded HTTP connection
 * without WebSockets or RPC. The frames carry the same messages as `PeerRpc.ts`.
 *
 * ```
 * kind of a frame (`wire/Frames.ts`):
 *   0 hello     first frame of the caller: JSON of `PeerRpc.Hello`'s payload
 *   1 welcome   first frame of the called server: JSON of `PeerRpc.Welcome`
 *   2 refused   instead of a welcome, or later: JSON of `PeerRpc.Refused`; ends the connection
 *   3 messages  `MessageFrame.ts`
 *   4 asking    like 3, but acknowledged; empty when it only checks that the server is there
 *   5 heard     acknowledges the oldest pending frame of kind 4 and all frames before it; has the
 *               sender's wall clock as a float64
 * ```
 */
import * as Frames from "../../wire/Frames.ts"

export { encode, encodeJoined, type Frame, joinedBytesMax } from "../../wire/Frames.ts"

/** The protocol name of the HTTP upgrade. */
export const protocol = "titan-raft"

export const kinds = { hello: 0, welcome: 1, refused: 2, messages: 3, asking: 4, heard: 5 } as const

/** Encodes a time as the body of a frame of the kind `heard`. */
export const encodeTime = (timeMs: number): Uint8Array => {
  const body = new Uint8Array(8)
  new DataView(body.buffer).setFloat64(0, timeMs)
  return body
}

export const decodeTime = (body: Uint8Array): number | undefined =>
  body.length < 8 ? undefined : new DataView(body.buffer, body.byteOffset).getFloat64(0)

/** The longest frame body that is accepted until `Hello` has been answered. */
export const introductionBytesMax = 64 << 10

/**
 * Reads frames, and copies small bodies, so that a body that is kept does not keep a large buffer
 * in memory.
 */
export class Reader extends Frames.Reader {
  override read(chunk: Uint8Array): ReadonlyArray<Frames.Frame> | { readonly problem: string } {
    const frames = super.read(chunk)
    return "problem" in frames ? frames : frames.map(({ body, kind }) => ({ kind, body: owned(body) }))
  }
}

/**
 * Copies a body that is only a small part of its buffer. Log entries are views on the body, and
 * would otherwise keep the whole buffer in memory.
 */
const owned = (body: Uint8Array): Uint8Array => 2 * body.length < body.buffer.byteLength ? new Uint8Array(body) : body
