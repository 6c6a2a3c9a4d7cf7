/**
 * Directories for benchmark data, on the same disk as the checkout. A temporary directory may be in
 * memory, where a sync costs nothing.
 */
import * as Effect from "effect/Effect"
import { mkdirSync, mkdtempSync, readdirSync, readlinkSync, rmSync, statSync } from "node:fs"
import { join, resolve, sep } from "node:path"
import { orUndefined } from "../../src/features/sql/model/Messages.ts"

/** Creates a new directory, which is removed when the scope closes. */
export const make = Effect.acquireRelease(
  Effect.sync(() => {
    const parent = resolve(".titan")
    mkdirSync(parent, { recursive: true })
    return mkdtempSync(join(parent, "bench-"))
  }),
  (directory) => Effect.sync(() => rmSync(directory, { recursive: true, force: true }))
)

const filesBelow = (directory: string): ReadonlyArray<string> =>
  readdirSync(directory, { recursive: true, withFileTypes: true })
    .flatMap((entry) => entry.isFile() ? [join(entry.parentPath, entry.name)] : [])

/** Returns the files below `directory` that a process has open, including deleted ones. */
const openedBy = (pid: number, directory: string): ReadonlyArray<string> =>
  readdirSync(`/proc/${pid}/fd`).map((fd) => `/proc/${pid}/fd/${fd}`)
    .filter((path) => orUndefined(() => readlinkSync(path))?.startsWith(directory + sep))

/**
 * Returns the total size of all files below `directory`, and of the deleted ones that the processes
 * `pids` still use. A file counts once, even if it has several names.
 */
export const bytesOf = (directory: string, pids: ReadonlyArray<number> = []): number => {
  const sizes = new Map<number, number>()
  for (const path of [...filesBelow(directory), ...pids.flatMap((pid) => openedBy(pid, directory))]) {
    const stats = statSync(path, { throwIfNoEntry: false })
    if (stats?.isFile() === true) sizes.set(stats.ino, stats.size)
  }
  return [...sizes.values()].reduce((sum, size) => sum + size, 0)
}
