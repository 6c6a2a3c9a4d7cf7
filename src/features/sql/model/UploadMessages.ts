/** The commands that bring a SQLite file to the leader for an import. The log never has them. */
import { bytes, count, struct, text, type TypeOf, union } from "../../../layers/wire/Encoding.ts"
import { codecOf } from "./Messages.ts"

/** The leader deletes an upload after this many milliseconds without a command for it. */
export const uploadIdleMs = 60_000

const command = union({
  Begin: struct({ bytes: count }),
  /** An empty piece only keeps the upload alive. */
  Piece: struct({ id: text, at: count, piece: bytes }),
  End: struct({ id: text })
})
export type UploadCommand = TypeOf<typeof command>

const reply = union({
  Accepted: struct({ id: text }),
  /** The leader has changed, or the upload was idle for too long. */
  Lost: struct({}),
  OverLimit: struct({}),
  NoRoom: struct({ message: text })
})
export type UploadReply = TypeOf<typeof reply>

const kind = 32

export const isUpload = (encoded: Uint8Array): boolean => encoded[0] === kind

export const uploadCommands = codecOf(kind, command)
export const uploadReplies = codecOf(0, reply)

/**
 * Returns the folder with the uploads of a database. `path` is the database's file, with or without
 * the suffix `-writer` under which the leader opens it for writes.
 */
export const uploadFolder = (path: string): string => `${path.replace(/-writer$/, "")}.uploads`
