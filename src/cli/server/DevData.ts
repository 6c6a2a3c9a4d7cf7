/** The directory of `titan dev`, which has a subdirectory for each server. */
import * as Effect from "effect/Effect"
import { existsSync, rmSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { lock } from "../../layers/storage/wal/DirectoryLock.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"

export const nodesMax = 9

/** Records that the data began under `titan dev`, because `--data-dir` can name any directory. */
const markName = "created-by-titan-dev"

const existing = (directory: string): ReadonlyArray<string> =>
  Array.from({ length: nodesMax }, (_, i) => join(directory, `n${i + 1}`)).filter((path) => existsSync(path))

const attempt = (change: () => void): Effect.Effect<void, CommandFailed> =>
  Effect.try({ try: change, catch: (error) => new CommandFailed({ exitCode: failed, message: String(error) }) })

/** Marks the directory if it has no data yet. Returns whether its data began under `titan dev`. */
export const claim = Effect.fnUntraced(function*(directory: string): Effect.fn.Return<boolean, CommandFailed> {
  const mark = join(directory, markName)
  if (existing(directory).length === 0) {
    yield* attempt(() => writeFileSync(mark, "titan dev --fresh may delete the directories n1 to n9 here.\n"))
  }
  return existsSync(mark)
})

/** Deletes the data of all servers, or nothing if one of them still runs. */
export const clear = Effect.fnUntraced(function*(directory: string) {
  if (!(yield* claim(directory))) {
    return yield* usageError(
      `nothing was deleted, because ${directory} has no record that titan dev created its data; ` +
        "choose another directory with --data-dir"
    )
  }
  const paths = existing(directory)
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
