/**
 * Encodes notes: messages between nodes that are no part of Raft. They may be lost, repeated or
 * late.
 *
 * A new kind of message would stop earlier versions, and the codecs of users' transports. So a note
 * is a field of an answer to a snapshot that no server sends.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { InstallSnapshotResponse, PeerMessage } from "../Transport.ts"

const carrier: InstallSnapshotResponse = {
  _tag: "InstallSnapshotResponse",
  term: 1,
  last: { term: 1, index: 2 ** 48 - 1 },
  result: { _tag: "Expects", offset: 0 }
}

export interface Topic<A> {
  readonly encode: (value: A) => PeerMessage
  /** Returns `undefined` for any other message, and for a note that this version can't read. */
  readonly decode: (message: PeerMessage) => A | undefined
}

export const isNote = (message: PeerMessage): message is InstallSnapshotResponse & { readonly note: string } =>
  message._tag === "InstallSnapshotResponse" && typeof message.note === "string"

/** Returns the codec of one kind of note. */
export const topic = <A>(name: string, schema: Schema.Codec<A, unknown>): Topic<A> => {
  const json = Schema.fromJsonString(schema)
  const prefix = `${name} `
  return {
    encode: (value) => ({ ...carrier, note: prefix + Schema.encodeSync(json)(value) }),
    decode: (message) =>
      isNote(message) && message.note.startsWith(prefix)
        ? Option.getOrUndefined(Schema.decodeOption(json)(message.note.slice(prefix.length)))
        : undefined
  }
}
