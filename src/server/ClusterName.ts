/**
 * Stores the name of the cluster (`--cluster`) that a data directory belongs to, in the file
 * `cluster` beside the log: JSON, `{"version":1,"name":"orders"}`. The log itself has only the
 * cluster id, which is a hash of both the name and the first list of servers. The file is missing
 * in directories that an older version of Titan wrote, and in restored or recovered directories.
 *
 * The optional field `foundId` is the id of an existing cluster that a new server has found among
 * its peers, and joins at its next start (`start/ClusterLookup.ts`).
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

const Content = Schema.Struct({
  version: Schema.Literal(1),
  name: Schema.String,
  foundId: Schema.optional(Schema.String)
})
type Content = typeof Content.Type

const Json = Schema.fromJsonString(Content)
const encode = Schema.encodeSync(Json)
const decode = Schema.decodeUnknownOption(Json)

/**
 * Returns `undefined` if the file is missing or unreadable. The file only guards against mistakes,
 * so a damaged one is no error.
 */
const readContent = Effect.fnUntraced(
  function*(directory: string): Effect.fn.Return<Content | undefined, StorageError> {
    const bytes = yield* WholeFile.read(directory, fileName, bytesMax)
    if (bytes === undefined) return undefined
    const found = decode(bytes.toString("utf8"))
    return found._tag === "Some" ? found.value : undefined
  }
)

export const read = (directory: string): Effect.Effect<string | undefined, StorageError> =>
  Effect.map(readContent(directory), (content) => content?.name)

export const readFoundId = (directory: string): Effect.Effect<string | undefined, StorageError> =>
  Effect.map(readContent(directory), (content) => content?.foundId)

/** Returns once the file is durable. */
export const write = Effect.fnUntraced(
  function*(directory: string, name: string, foundId?: string): Effect.fn.Return<void, StorageError> {
    const stored = yield* readContent(directory)
    if (stored?.name === name && stored.foundId === foundId) return
    yield* WholeFile.write(directory, fileName, Buffer.from(encode({ version: 1, name, foundId })))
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
