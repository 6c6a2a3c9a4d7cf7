/**
 * The changed rows of tables, as files keep them and as watches get them.
 *
 * ```
 * rows = (kind u8 · the values before, unless it is an insert · those after, unless a delete)…
 * ```
 */
import { bytes, count, list, struct, text, type TypeOf, union } from "../../kv/v2/Encoding.ts"
import { codecOf } from "./Messages.ts"

/** The kinds of changes, by their byte. */
export const kinds = ["insert", "update", "delete"] as const

/** Empty `rows` stand for a gap: the changes of the command are not recorded. */
const run = struct({ revision: count, rows: bytes })
export type Run = TypeOf<typeof run>

/** Changes of one table with the same columns, in order. */
const section = struct({ table: text, columns: list(text), runs: list(run) })
export type Section = TypeOf<typeof section>

const format = 1

export const chunks = codecOf(format, list(section))

const event = union({
  Started: struct({ clusterId: text }),
  /** The revisions up to `reached` are complete. The sections may begin before the watch does. */
  Changed: struct({ reached: count, sections: list(section) }),
  Compacted: struct({ revision: count })
})
export type WatchEvent = TypeOf<typeof event>

export const events = codecOf(format, event)

/** A database keeps about so many bytes of changes. */
export const historyBytesMax = 64 << 20

/** The most bytes of changes that one command records. More become a gap. */
export const commandBytesMax = 32 << 20
