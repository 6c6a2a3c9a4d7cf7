/**
 * An archive is external storage for a cluster's snapshots and committed log, so that an operator
 * can restore any moment. The service only stores named objects, as S3 does.
 *
 * @since 0.3.0
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Stream from "effect/Stream"
import * as ErrorIdentity from "../../services/errors/ErrorIdentity.ts"

/**
 * An operation of the archive has failed. `message` says what happened and what to do, and never
 * contains credentials.
 *
 * **Details**
 *
 * - `Missing`: there is no object with this name.
 * - `Damaged`: an object doesn't match its checksum or its name.
 * - `NotRestorable`: the archive doesn't cover the requested moment.
 * - `Failed`: the archive is full, doesn't answer, or refuses the request.
 *
 * @category errors
 * @since 0.3.0
 */
export class ArchiveError extends Schema.TaggedError<ArchiveError>()("ArchiveError", {
  reason: Schema.Literals(["Missing", "Damaged", "NotRestorable", "Failed"]),
  message: Schema.String
}) {}

ErrorIdentity.share({ ArchiveError })

/**
 * An object in a list.
 *
 * @category models
 * @since 0.3.0
 */
export interface Listed {
  /** The object's full name, including its folders. */
  readonly name: string
  readonly sizeBytes: number
}

/**
 * Stores objects by name. A name has parts of `A-Z a-z 0-9 . _ -`, separated by `/`.
 *
 * Several servers use one archive at the same time. Every operation can be interrupted, and fails
 * after a time limit if the archive hangs. The option `archive` of `Server.layer` takes a Layer of
 * this service.
 *
 * **Example** (Adding up the sizes of the objects in a folder)
 *
 * ```ts
 * import { Effect, Stream } from "effect"
 * import { Archive } from "titan-raft"
 *
 * const bytesIn = Effect.fn(function*(folder: string) {
 *   const archive = yield* Archive.Archive
 *   const objects = yield* Stream.runCollect(archive.list(folder))
 *   return objects.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
 * })
 * ```
 *
 * @category services
 * @since 0.3.0
 */
export class Archive extends Context.Service<Archive, {
  /** The directory or URL for messages, without credentials and without a final `/`. */
  readonly location: string
  /** Returns the path or URL by which messages name an object. The default is `LOCATION/NAME`. */
  readonly locate?: (name: string) => string
  /**
   * Stores the stream `bytes`, whose total length is `sizeBytes`, and returns once the object is
   * durable. Readers see all of the object or none of it. If `bytes` fails, even after its last
   * byte, nothing is stored. After any other failure, the object may exist.
   */
  readonly put: <E>(
    name: string,
    sizeBytes: number,
    bytes: Stream.Stream<Uint8Array, E>
  ) => Effect.Effect<void, ArchiveError | E>
  /** Reads an object. The returned bytes are never changed later. */
  readonly get: (name: string) => Stream.Stream<Uint8Array, ArchiveError>
  /**
   * Lists the objects directly in a folder such as `a/b`, in the order of their names. With
   * `after`, it lists only objects whose full names, including the folder, sort after that text. A
   * missing folder is empty.
   */
  readonly list: (folder: string, after?: string) => Stream.Stream<Listed, ArchiveError>
  /** Returns the names of the top folders, in order. */
  readonly folders: Effect.Effect<ReadonlyArray<string>, ArchiveError>
  /** Deletes an object, if it exists. */
  readonly remove: (name: string) => Effect.Effect<void, ArchiveError>
}>()("titan/Archive") {}
