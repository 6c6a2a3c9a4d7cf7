/**
 * Stores the name of the cluster (`--cluster`) that a data directory belongs to, in the file
 * `cluster` beside the log: JSON, `{"version":1,"name":"orders"}`. The log itself has only the
 * cluster id, which is a hash of both the name and the first list of servers. The file is missing
 * in directories that an older version of Titan wrote, and in restored or recovered directories.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import * as File from "../layers/storage/wal/File.ts"
import * as WholeFile from "../layers/storage/wal/WholeFile.ts"
import type { StorageError } from "../services/Storage.ts"

const fileName = "cluster"

/** The most bytes that are read from the file. With any valid name, the file is smaller. */
const bytesMax = 64 << 10

const Json = Schema.fromJsonString(Schema.Struct({ version: Schema.Literal(1), name: Schema.String }))
const encode = Schema.encodeSync(Json)
const decode = Schema.decodeUnknownOption(Json)

/**
 * Returns the name, or `undefined` if the file is missing or unreadable. The file only guards
 * against mistakes, so a damaged one is no error.
 */
export const read = Effect.fnUntraced(function*(directory: string): Effect.fn.Return<string | undefined, StorageError> {
  const bytes = yield* WholeFile.read(directory, fileName, bytesMax)
  if (bytes === undefined) return undefined
  const found = decode(bytes.toString("utf8"))
  return found._tag === "Some" ? found.value.name : undefined
})

/** Returns once the name is durable. */
export const write = Effect.fnUntraced(
  function*(directory: string, name: string): Effect.fn.Return<void, StorageError> {
    if ((yield* read(directory)) === name) return
    yield* WholeFile.write(directory, fileName, Buffer.from(encode({ version: 1, name })))
  }
)

/**
 * Runs `change`, which writes or deletes the file, and turns its failure into a warning. That is
 * safe because the file only guards against mistakes. A failed sync of the directory stays an
 * error, because the log is in that directory too.
 */
export const ifPossible = (change: Effect.Effect<void, StorageError>): Effect.Effect<void, StorageError> =>
  Effect.catchIf(
    change,
    (error) => !File.isFailedDirectorySync(error),
    ({ message }) =>
      Effect.annotateLogs(Effect.logWarning("goes on without storing the name of its cluster"), { problem: message })
  )

/** Deletes the file and returns once that is durable. */
export const remove = (directory: string): Effect.Effect<void, StorageError> => WholeFile.remove(directory, fileName)
