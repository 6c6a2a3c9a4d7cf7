/**
 * The commands with which a leader lets the servers compare their copies of a database. They
 * change no rows: the writer skips them, because writes have another first byte.
 */
import { count, list, struct, text, type TypeOf, union } from "../../kv/v2/Encoding.ts"
import { codecOf, orUndefined } from "./Messages.ts"

/** The hash of the definition and rows of a table or view, with its indexes and triggers. */
const tableHash = struct({ table: text, hash: text })
export type TableHash = TypeOf<typeof tableHash>

const command = union({
  /** Each server starts a process, so that no command has to wait for that later. */
  Prepare: struct({}),
  /** Each server hashes its database as it is at this command. */
  Compare: struct({}),
  /** The hashes of the leader, for the `Compare` at `revision`. */
  Compared: struct({ revision: count, hashes: list(tableHash) })
})
export type Command = TypeOf<typeof command>

const kind = 32

const commands = codecOf(kind, command)

export const encode: (given: Command) => Uint8Array = commands.encode

/** Returns `undefined` for other commands. */
export const decode = (bytes: Uint8Array): Command | undefined =>
  bytes[0] === kind ? orUndefined(() => commands.decode(bytes)) : undefined
