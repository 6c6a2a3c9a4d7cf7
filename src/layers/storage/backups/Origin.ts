/**
 * Records from which point in an archive a cluster was restored, as JSON in the file `origin`
 * beside the log. The archive is the store to which a cluster uploads its backups and log entries.
 * The restore command may have only read access to the archive, so the server uploads this record
 * later.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import type { StorageError } from "../../../services/Storage.ts"
import * as WholeFile from "../wal/WholeFile.ts"

const Origin = Schema.Struct({
  version: Schema.Literal(1),
  /**
   * The id of the restored cluster. It is recorded because the directory may later belong to
   * another cluster.
   */
  clusterId: Schema.String,
  /** The folder in the archive from which the state was restored. */
  history: Schema.String,
  revision: Schema.Int
})

export type Origin = typeof Origin.Type

const Json = Schema.fromJsonString(Origin)

export const fileName = "origin"

/** The size limit for reading the file. Any valid record is smaller. */
export const bytesMax = 64 << 10

export const encode = (origin: Origin): Buffer => Buffer.from(Schema.encodeSync(Json)(origin))

/**
 * Returns `undefined` for a damaged record. The record is only information for operators, so damage
 * is not an error.
 */
export const decode = (bytes: Buffer): Origin | undefined =>
  Option.getOrUndefined(Schema.decodeUnknownOption(Json)(bytes.toString("utf8")))

export const write = (directory: string, origin: Origin): Effect.Effect<void, StorageError> =>
  WholeFile.write(directory, fileName, encode(origin))

export const read = (directory: string): Effect.Effect<Origin | undefined> =>
  WholeFile.read(directory, fileName, bytesMax).pipe(
    Effect.map((bytes) => bytes && decode(bytes)),
    Effect.orElseSucceed(() => undefined)
  )
