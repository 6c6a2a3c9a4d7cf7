/**
 * Opens the storage of a server. The program that embeds the server may decorate or replace it.
 *
 * If the program's storage keeps the log outside the data directory, the server writes the log's
 * identity to the file `own-storage` in the data directory. That file tells a later start that the
 * server is not new, and to which log the SQL databases in the directory belong.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import { existsSync } from "node:fs"
import { join, resolve } from "node:path"
import { isDiskId } from "../domain/NodeId.ts"
import { lock } from "../layers/storage/wal/DirectoryLock.ts"
import * as File from "../layers/storage/wal/File.ts"
import * as Segment from "../layers/storage/wal/Segment.ts"
import * as WholeFile from "../layers/storage/wal/WholeFile.ts"
import * as OwnLayers from "../services/adapters/OwnLayers.ts"
import type { SettingsError } from "../services/errors/RaftErrors.ts"
import { type Identity, Storage, StorageError } from "../services/Storage.ts"
import { invalid } from "./ServerError.ts"
import type { Cluster } from "./settings/ClusterSettings.ts"

const fileName = "own-storage"

const bytesMax = 64 << 10

const Mark = Schema.fromJsonString(
  Schema.Struct({ version: Schema.Literal(1), clusterId: Schema.String, diskId: Schema.String })
)

interface Options {
  readonly cluster: Cluster
  readonly clusterId: string
  readonly directory: string
  readonly storage?: OwnLayers.OwnStorage | undefined
}

/**
 * Reads the file `own-storage`, and returns the identity of the log that a program's own storage
 * keeps for this directory. Returns `undefined` if there is no such file.
 */
export const readMark = Effect.fnUntraced(function*(directory: string) {
  const path = join(directory, fileName)
  const bytes = existsSync(path) ? yield* WholeFile.read(directory, fileName, bytesMax) : undefined
  if (bytes === undefined) return undefined
  const message = `${path} is damaged: delete it, and start the server with its option storage and without join`
  return yield* Effect.mapError(
    Schema.decodeEffect(Mark)(bytes.toString("utf8")),
    () => new StorageError({ reason: "Corrupt", path, message })
  )
})

/**
 * The error for a data directory that was last used with a different storage than the one that the
 * server has now. If the server started anyway, it would forget its votes and its acknowledged
 * writes.
 */
const otherStorage = (directory: string, diskId: string): StorageError =>
  new StorageError({
    reason: "Foreign",
    path: directory,
    message: `${directory} belongs to another storage, with the disk id ${diskId}. Start this server with the ` +
      "option storage as it was before, or without it after a restore. To change the storage, replace the server by a new one with an empty directory"
  })

const identityProblem = ({ cluster, clusterId }: Options, identity: Identity): string | undefined => {
  if (identity.nodeId !== cluster.id) return `nodeId must be ${cluster.id}, but is ${identity.nodeId}`
  if (!isDiskId(identity.diskId)) return `diskId must be 32 lowercase hexadecimal digits, but is ${identity.diskId}`
  return cluster.begins._tag === "Join" && identity.clusterId !== clusterId
    ? `clusterId must be ${clusterId}, as in the cluster that this server joins, but is ${identity.clusterId}`
    : undefined
}

/**
 * Records which storage the data directory belongs to, or fails if it belongs to another one. Locks
 * the directory unless it has a log, in which case `StorageFile` has locked it already.
 */
const claim = Effect.fnUntraced(function*(options: Options, identity: Identity) {
  const problem = identityProblem(options, identity)
  if (problem !== undefined) return yield* invalid(`storage: identity.${problem}`)
  const directory = resolve(options.directory)
  yield* File.makeDirectory(directory)
  const [segment] = (yield* Segment.list(directory)).segments
  if (segment === undefined) yield* lock(directory)
  const owner = segment === undefined ? yield* readMark(directory) : (yield* Segment.readHeader(segment)).identity
  if (owner === undefined) {
    yield* WholeFile.write(directory, fileName, Buffer.from(Schema.encodeSync(Mark)({ version: 1, ...identity })))
  } else if (owner.diskId !== identity.diskId) return yield* otherStorage(directory, owner.diskId)
})

/** Returns the server's storage. `files` is the standard storage, in the data directory. */
export const layer = (
  options: Options,
  files: Layer.Layer<Storage, StorageError>
): Layer.Layer<Storage, StorageError | SettingsError> => {
  const { cluster: { id }, clusterId, directory, storage } = options
  const standard = Layer.unwrap(Effect.flatMap(
    readMark(directory),
    (mark) => mark === undefined ? Effect.succeed(files) : Effect.fail(otherStorage(directory, mark.diskId))
  ))
  if (storage === undefined) return standard
  return Layer.effectContext(Effect.tap(
    Layer.build(OwnLayers.storage(storage(id, standard, { clusterId }))),
    (context) => claim(options, Context.get(context, Storage).identity)
  ))
}
