/**
 * Connects a server to its archive, the external storage to which it uploads snapshots and the
 * committed log. A server without an archive doesn't load the code for uploads.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import { Archive, type ArchiveError } from "../../features/archive/Archive.ts"
import type { Origin } from "../../layers/storage/backups/Origin.ts"
import * as RestoredId from "../../layers/wire/RestoredId.ts"
import * as OwnLayers from "../../services/adapters/OwnLayers.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { BatchClock } from "../../services/node/own-entries/BatchTimes.ts"
import * as Durations from "../../services/options/Durations.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import type { Archiving } from "../../services/status/NodeStatus.ts"
import { Storage } from "../../services/Storage.ts"
import type { Upload } from "../api/routes/ArchiveUpload.ts"
import { invalid } from "../ServerError.ts"
import { type Complete, complete } from "../settings/ServerSettings.ts"
import { type Name, SettingNames } from "../settings/SettingNames.ts"
import { placeProblem } from "./AutomaticBackups.ts"

export interface Options {
  readonly layer: Layer.Layer<Archive, ArchiveError | SettingsError>
  readonly keepMs: number
  /** Present if the server was restored from an archive. */
  readonly origin?: Origin | undefined
}

interface Uploading {
  /** Returns the state of the uploads, or `undefined` if this server has no archive. */
  readonly status: () => Archiving | undefined
  readonly uploadBase?: Upload
}

export class ServerArchive extends Context.Service<ServerArchive, Uploading>()("titan/layers/server/ServerArchive") {}

const keepMsMin = 3_600_000

const checked = OwnLayers.checked("archive", Archive, {
  location: true,
  put: true,
  get: true,
  list: true,
  folders: true,
  remove: true
})

const locate = Effect.fnUntraced(function*(location: string, values: Complete, name: Name) {
  const ArchiveLocation = yield* Effect.promise(() => import("../../features/archive/places/ArchiveLocation.ts"))
  const problem = ArchiveLocation.problem(location, process.env)
  if (problem !== undefined) return yield* invalid(`${name("archive")}: ${problem}`)
  const misplaced = /^\s*s3:/i.test(location) ? undefined : placeProblem("archive", values, name)
  if (misplaced !== undefined) return yield* invalid(misplaced)
  return ArchiveLocation.layer(location, process.env, { dataDirectory: values.directory })
})

/**
 * Reads the archive's options from the server's settings. Returns `undefined` if there is no
 * archive. `own` is the program's own archive Layer, if it has one. Sends no request, so that an
 * unreachable archive never prevents the start of a cluster that has begun.
 */
export const parse = Effect.fnUntraced(function*(
  values: Complete,
  own: Layer.Layer<Archive, ArchiveError> | undefined,
  name: Name
): Effect.fn.Return<Options | undefined, SettingsError> {
  const { archive, archiveKeep } = values
  const layer = own === undefined
    ? archive === undefined ? undefined : yield* locate(archive, values, name)
    : checked(own)
  if (layer === undefined) {
    // Without an archive, `archiveKeep` has no effect, so refuse it. Accept its default value,
    // because the output of --print-config lists the default, and must work as a settings file.
    if (archiveKeep === complete({}).archiveKeep) return undefined
    return yield* invalid(`${name("archiveKeep")} needs ${name("archive")}, a directory or s3://BUCKET/PREFIX`)
  }
  const keepMs = Durations.toMs(archiveKeep)
  if (keepMs >= keepMsMin && Number.isFinite(keepMs)) return { layer, keepMs }
  return yield* invalid(`${name("archiveKeep")} ${archiveKeep}: expected a duration of at least 1h, such as 12h or 30d`)
})

/** Returns the storage. After a restore or a recovery, it checks the cluster's first revision. */
const checkedAgainst = Effect.fnUntraced(function*(
  archive: Archive["Service"] | undefined
): Effect.fn.Return<Storage["Service"], never, Storage> {
  const storage = yield* Storage
  if (!RestoredId.hasPresentFormat(storage.identity.clusterId)) return storage
  const FirstStart = yield* Effect.promise(() => import("../../features/archive/reading/FirstStart.ts"))
  return FirstStart.checking(storage, archive, (yield* SettingNames)("archive"))
})

/**
 * Returns `node` together with the uploads to the archive, which stop before the node closes. The
 * archive's code and Layer are loaded before the node starts. Otherwise the node could compact
 * entries in the meantime that the archive doesn't have yet.
 */
export const layer = <E, R>(
  options: Options | undefined,
  node: Layer.Layer<RaftNode, E, R>
): Layer.Layer<ServerArchive | RaftNode, E | SettingsError, R | Storage> =>
  Layer.unwrap(Effect.gen(function*(): Effect.fn.Return<
    Layer.Layer<ServerArchive | RaftNode, E, R | Storage>,
    SettingsError,
    Scope.Scope
  > {
    if (options === undefined) {
      const unarchived = Layer.provide(node, Layer.effect(Storage, checkedAgainst(undefined)))
      return Layer.provideMerge(Layer.succeed(ServerArchive, { status: () => undefined }), unarchived)
    }
    const Archiver = yield* Effect.promise(() => import("../../features/archive/uploading/Archiver.ts"))
    const context = yield* Effect.mapError(
      Layer.build(options.layer),
      (error) => error._tag === "ArchiveError" ? invalid(`archive: ${error.message}`) : error
    )
    const archive = Context.get(context, Archive)
    const running = Effect.flatMap(RaftNode, (started) => Archiver.run(started, archive, options))
    const clock = yield* Clock.Clock
    const dated = Layer.succeed(BatchClock, () => clock.currentTimeMillisUnsafe())
    const storage = Layer.effect(Storage, checkedAgainst(archive))
    return Layer.provideMerge(Layer.effect(ServerArchive, running), Layer.provide(node, [dated, storage]))
  }))
