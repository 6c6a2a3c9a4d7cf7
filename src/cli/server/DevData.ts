/** The directory of `titan dev`, which has a subdirectory for each server. */
import * as Effect from "effect/Effect"
import { existsSync, rmSync, writeFileSync } from "node:fs"
import { basename, join } from "node:path"
import * as Configuration from "../../domain/Configuration.ts"
import { lock } from "../../layers/storage/wal/DirectoryLock.ts"
import { makeDirectory } from "../../layers/storage/wal/File.ts"
import * as Inspection from "../../layers/storage/wal/Inspection.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"

export const nodesMax = 9

/**
 * The name of a marker file, which records that `titan dev` has created a server's directory and
 * may delete it. The file is inside that directory, so if a user replaces the directory with other
 * data, the marker is gone too.
 */
const markName = "created-by-titan-dev"

const isForeign = (path: string): boolean => !existsSync(join(path, markName))

const allIds: ReadonlyArray<string> = Array.from({ length: nodesMax }, (_, i) => `n${i + 1}`)

const existing = (directory: string): ReadonlyArray<string> =>
  allIds.map((id) => join(directory, id)).filter((path) => existsSync(path))

const attempt = (change: () => void): Effect.Effect<void, CommandFailed> =>
  Effect.try({ try: change, catch: (error) => new CommandFailed({ exitCode: failed, message: String(error) }) })

/** A server that has been a member of a cluster, according to its log. */
interface Stored {
  readonly id: string
  readonly clusterId: string | undefined
  readonly configuration: Configuration.Configuration
}

/** Finds nothing in a log that is empty or unreadable. The server itself reports any damage. */
const storedIn = (path: string): Effect.Effect<ReadonlyArray<Stored>> =>
  Effect.match(Inspection.inspect(path, { from: 1, to: Infinity }), {
    onFailure: () => [],
    onSuccess: ({ configuration: first, entries, identity, prev }) => {
      const changes = entries.flatMap(({ payload }) => payload._tag === "Configuration" ? [payload.configuration] : [])
      const configuration = changes.at(-1) ?? first ?? Configuration.unknown
      const isEmpty = (entries.length === 0 && !prev?.index) || Configuration.isUnknown(configuration)
      return isEmpty ? [] : [{ id: basename(path), clusterId: identity?.clusterId, configuration }]
    }
  })

/**
 * Fails if the data belongs to a cluster that can't run with these servers: it would have no
 * quorum, or a server has never been a member. A server may have lost its data, or been removed.
 */
export const checkServers = Effect.fnUntraced(function*(
  directory: string,
  ids: ReadonlyArray<string>
): Effect.fn.Return<void, CommandFailed> {
  const paths = existing(directory)
  const all = (yield* Effect.forEach(paths, storedIn)).flat()
  if (all[0] === undefined) return
  const { clusterId, configuration } = all[0]
  const members = Configuration.members(configuration)
  const known = new Set([...members, ...all.filter((one) => one.clusterId === clusterId).map(({ id }) => id)])
  // A voter without a directory here may run elsewhere.
  const stopped = new Set(paths.map((path) => basename(path))).difference(new Set(ids))
  const { voters } = configuration
  const hasQuorum = 2 * voters.filter((id) => !stopped.has(id)).length > voters.length
  if (hasQuorum && ids.every((id) => known.has(id))) return
  const count = allIds.findLastIndex((id) => members.includes(id) && paths.includes(join(directory, id))) + 1
  const remove = paths.some(isForeign) ? "choose another directory with --data-dir" : "delete the data with --fresh"
  return yield* usageError(
    `the cluster in ${directory} has the members ${members.join(", ")}, and can't run with --nodes ${ids.length}; `
      + (count === 0 || count === ids.length ? remove : `pass --nodes ${count}, or ${remove}`)
  )
})

/**
 * Creates the missing directories of servers. Returns true if `titan dev` created every server's
 * directory, in this run or an earlier one.
 */
export const claim = Effect.fnUntraced(function*(
  directory: string,
  servers: ReadonlyArray<{ readonly id: string }>
): Effect.fn.Return<boolean, CommandFailed> {
  for (const path of servers.map(({ id }) => join(directory, id)).filter((path) => !existsSync(path))) {
    yield* Effect.mapError(makeDirectory(path), ({ message }) => new CommandFailed({ exitCode: failed, message }))
    yield* attempt(() =>
      writeFileSync(join(path, markName), "titan dev --fresh deletes this directory.\n", { mode: 0o600 })
    )
  }
  return !existing(directory).some(isForeign)
})

/** Deletes the data of all servers, or nothing if one of them still runs. */
export const clear = Effect.fnUntraced(function*(directory: string) {
  const paths = existing(directory)
  const foreign = paths.find(isForeign)
  if (foreign !== undefined) {
    return yield* usageError(
      `nothing was deleted, because ${foreign} has no record that titan dev created it; ` +
        "delete the data yourself if you don't need it, or choose another directory with --data-dir"
    )
  }
  yield* Effect.forEach(paths, lock, { discard: true }).pipe(
    Effect.mapError(({ message, path, reason }) =>
      new CommandFailed({
        exitCode: failed,
        message: `nothing was deleted: ${reason === "Locked" ? `a server still uses ${path}; stop it first` : message}`
      })
    )
  )
  yield* attempt(() => paths.forEach((path) => rmSync(path, { recursive: true })))
}, Effect.scoped)
