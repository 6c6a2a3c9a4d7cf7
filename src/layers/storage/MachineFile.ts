/**
 * The file `machine` of a node's directory, with the node's notes about its state machine
 * (`Storage.machineNotes`), such as the schemas with which the log was written. Three other files
 * have the same format: `verdict` says whether this server's state has diverged from the
 * majority's, `checksums` lets a restarted server check its replay of the log, and `trials` lists
 * the conversions of states that are running.
 *
 * ```
 * file = magic "TITANMAC" · version u32 = 1 · CRC u32 of the file's other bytes · id of the directory, 32 characters · notes   (integers are big-endian)
 * ```
 *
 * Magic, version and CRC are at the same place in every version, so that an unknown version can be
 * told from damage. The id says to which log the notes belong. Without it, the notes of a deleted
 * log would be mistaken for those of a new log in the same directory.
 *
 * The file is always replaced as a whole (`storage/wal/WholeFile.ts`). If a crash leaves a
 * `machine.partial`, the next write replaces it.
 */
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import * as Path from "node:path"
import { type Identity, StorageError } from "../../services/Storage.ts"
import { headerChecksum } from "./HeaderChecksum.ts"
import * as WholeFile from "./wal/WholeFile.ts"

const magic = "TITANMAC"
const version = 1
const idAt = 16
const notesAt = 48
/**
 * The size limit of the file. It is generous, because the notes may contain schemas and an initial
 * state.
 */
const bytesMax = 64 << 20

export type Name = "machine" | "verdict" | "checksums" | "trials"

const damaged = (path: string, problem: string): StorageError =>
  new StorageError({
    reason: "Corrupt",
    path,
    message:
      `${path} is damaged: ${problem}. Nothing was changed. It describes the schemas of the state machine that wrote the log. Delete this file and `
      + `start the version of the program that ran here last: it writes the file again`
  })

const decode = (path: string, bytes: Buffer, { diskId }: Identity): Uint8Array | StorageError | undefined => {
  if (bytes.length < notesAt) return damaged(path, `it has ${bytes.length} bytes`)
  if (bytes.toString("latin1", 0, 8) !== magic) return damaged(path, "it has another format")
  if (bytes.readUInt32BE(12) !== headerChecksum(bytes)) return damaged(path, "its bytes do not match their CRC")
  const found = bytes.readUInt32BE(8)
  if (found !== version) {
    const message =
      `${path} has format version ${found}; this program reads version ${version}. Nothing was changed. Start this server with the version of `
      + "Titan that wrote it, or a later one"
    return new StorageError({ reason: "Unsupported", path, message })
  }
  return bytes.toString("latin1", idAt, notesAt) === diskId ? bytes.subarray(notesAt) : undefined
}

/**
 * Reads the notes. Returns `undefined` if the file is missing, or if it belongs to another log than
 * that of `identity`.
 */
export const read = Effect.fnUntraced(function*(directory: string, identity: Identity, name: Name = "machine") {
  const bytes = yield* WholeFile.read(directory, name, bytesMax)
  if (bytes === undefined) return undefined
  const notes = decode(Path.join(directory, name), bytes, identity)
  return notes instanceof StorageError ? yield* notes : notes
})

/** Returns once `notes` are durable. */
export const write = Effect.fnUntraced(
  function*(directory: string, { diskId }: Identity, notes: Uint8Array, name: Name = "machine") {
    const bytes = Buffer.alloc(notesAt + notes.length)
    bytes.write(magic, 0, "latin1")
    bytes.writeUInt32BE(version, 8)
    bytes.write(diskId, idAt, "latin1")
    bytes.set(notes, notesAt)
    bytes.writeUInt32BE(headerChecksum(bytes), 12)
    yield* WholeFile.write(directory, name, bytes)
  }
)
