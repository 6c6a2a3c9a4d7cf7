/** The directory of `titan dev`, which has a subdirectory for each server. */
import * as Effect from "effect/Effect"
import { existsSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { lock } from "../../layers/storage/wal/DirectoryLock.ts"
import { makeDirectory } from "../../layers/storage/wal/File.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"

export const nodesMax = 9

/**
 * The name of a marker file, which records that `titan dev` has created a server's directory and
 * may delete it. The file is inside that directory, so if a user replaces the directory with other
 * data, the marker is gone too.
 */
const markName = "created-by-titan-dev"

const isForeign = (path: string): boolean => !existsSync(join(path, markName))

const existing = (directory: string): ReadonlyArray<string> =>
  Array.from({ length: nodesMax }, (_, i) => join(directory, `n${i + 1}`)).filter((path) => existsSync(path))

const attempt = (change: () => void): Effect.Effect<void, CommandFailed> =>
  Effect.try({ try: change, catch: (error) => new CommandFailed({ exitCode: failed, message: String(error) }) })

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
