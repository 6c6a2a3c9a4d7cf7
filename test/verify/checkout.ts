/** Asks git about the working tree. */
import { execFileSync } from "node:child_process"
import { statSync } from "node:fs"
import { join } from "node:path"
import * as StoredSeeds from "../canaries/storedSeeds.ts"

const git = (cwd: string, ...args: ReadonlyArray<string>): string =>
  execFileSync("git", args, { cwd, encoding: "utf8", stdio: "pipe", maxBuffer: Infinity })

/** Leaves out the canaries' seeds, which a run rewrites, and which change only its duration. */
const pathsIn = (printed: string): ReadonlyArray<string> =>
  printed.split("\0").filter((file) => file !== "" && file !== StoredSeeds.file)

const untracked = (root: string): ReadonlyArray<string> =>
  pathsIn(git(root, "ls-files", "-z", "--others", "--exclude-standard"))

export const filesOf = (root: string): ReadonlyArray<string> =>
  [...pathsIn(git(root, "ls-files", "-z")), ...untracked(root)].toSorted()
    .filter((file) => statSync(join(root, file), { throwIfNoEntry: false })?.isFile() === true)

/** Returns the hash of a commit, or `undefined` if git doesn't know that name. */
export const commitOf = (root: string, name: string): string | undefined => {
  try {
    return git(root, "rev-parse", "--verify", "--end-of-options", `${name}^{commit}`).trim()
  } catch {
    return undefined
  }
}

/** Includes uncommitted, new and deleted files, and both names of a moved one. */
export const changedSince = (root: string, commit: string): ReadonlyArray<string> => [
  ...pathsIn(git(root, "diff", "-z", "--name-only", "--no-renames", commit, "--")),
  ...untracked(root)
]
