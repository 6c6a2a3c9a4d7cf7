/**
 * Encodes the bodies of notes as JSON. A note is a small message between servers, outside of the
 * log.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { Note } from "../../adapters/NodeTransport.ts"

export interface Topic<A> {
  readonly name: string
  readonly encode: (value: A) => Note
  /** Returns `undefined` for another topic, and for a note that this version can't read. */
  readonly decode: (note: Note) => A | undefined
}

/** The handlers of other servers' notes, by topic. */
export type Topics = Readonly<Record<string, (from: NodeId, note: Note) => void>>

/** Returns the codec of one kind of note. */
export const topic = <A>(name: string, schema: Schema.Codec<A, unknown>): Topic<A> => {
  const json = Schema.fromJsonString(schema)
  return {
    name,
    encode: (value) => ({ topic: name, body: Schema.encodeSync(json)(value) }),
    decode: (note) => note.topic === name ? Option.getOrUndefined(Schema.decodeOption(json)(note.body)) : undefined
  }
}
