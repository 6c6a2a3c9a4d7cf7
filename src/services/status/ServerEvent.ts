/** The recent events of a server, which `GET /v1/events` returns. */
import * as Schema from "effect/Schema"

export const ServerEvent = Schema.Struct({
  /** Unique in the cluster. */
  id: Schema.String,
  /** The server that has recorded the event. */
  server: Schema.String,
  /** The wall clock of that server, in milliseconds since 1970. */
  timeMs: Schema.Int,
  kind: Schema.Literals([
    "Started",
    "Election",
    "Leader",
    "LeaderLost",
    "Unreachable",
    "Reachable",
    "Snapshot",
    "Members"
  ]),
  term: Schema.Int,
  /** The server that the event is about, if it is another one. */
  about: Schema.optionalKey(Schema.String),
  /** The log index of the snapshot or the membership change that the event is about. */
  index: Schema.optionalKey(Schema.Int),
  /** True for a `Leader` event if the previous leader has handed over its leadership. */
  isTransfer: Schema.optionalKey(Schema.Boolean),
  /** A sentence for people, such as "n2 leads". */
  text: Schema.String
})
export type ServerEvent = typeof ServerEvent.Type
