/** Remembers the checks that have passed, by a hash of everything that each depends on. */
import { hash } from "node:crypto"
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { filesOf } from "./checkout.ts"
import type { Check } from "./checks.ts"

type Named = Pick<Check, "dependsOn" | "name" | "part">

/**
 * Returns the times of a tool's files. A folder's own time is of no use, because etcd's tests
 * create their sockets beside their sources.
 */
export const timesOf = (path: string): ReadonlyArray<number> => {
  const paths = statSync(path).isDirectory() ? readdirSync(path).toSorted().map((name) => join(path, name)) : [path]
  return paths.map((one) => statSync(one, { throwIfNoEntry: false })).flatMap((one) => one?.isFile() ? one.mtimeMs : [])
}

export class StoredResults {
  readonly #root: string
  readonly #folder: string
  readonly #environment: string
  /** The files at the start of the run. */
  readonly #files: ReadonlyArray<{ readonly file: string; readonly changedMs: number; readonly digest: string }>
  readonly #unsaved = new Set<Named>()

  /** `environment` describes everything outside of the project that can change a result. */
  constructor(root: string, environment: string) {
    this.#root = root
    this.#folder = join(root, ".cache/verify")
    this.#environment = environment
    this.#files = filesOf(root).map((file) => ({
      file,
      changedMs: this.#changedMs(file),
      digest: hash("sha256", `${file} ${hash("sha256", readFileSync(join(root, file)))}`, "base64")
    }))
  }

  #changedMs(file: string): number {
    return statSync(join(this.#root, file), { throwIfNoEntry: false })?.mtimeMs ?? 0
  }

  #pathOf({ name, part }: Named): string {
    return join(this.#folder, hash("sha256", `${part} ${name}`))
  }

  #keyOf({ dependsOn }: Named): string {
    const digests = this.#files.filter(({ file }) => dependsOn(file)).map(({ digest }) => digest)
    return hash("sha256", this.#environment + digests.join(""))
  }

  has(check: Named): boolean {
    const path = this.#pathOf(check)
    return existsSync(path) && readFileSync(path, "utf8") === this.#keyOf(check)
  }

  /** A failure deletes an earlier pass at once. A pass waits for `save`. */
  record(check: Named, isPassed: boolean): void {
    if (isPassed) return void this.#unsaved.add(check)
    this.#unsaved.delete(check)
    rmSync(this.#pathOf(check), { force: true })
  }

  /** Returns the files that were added, changed or deleted since the start of the run. */
  edited(): ReadonlyArray<string> {
    const before = new Map(this.#files.map(({ changedMs, file }) => [file, changedMs]))
    const files = new Set([...before.keys(), ...filesOf(this.#root)])
    return [...files].filter((file) => before.get(file) !== this.#changedMs(file))
  }

  /** Drops the checks of an edited file, because nobody knows which version they have seen. */
  save(): void {
    if (this.#unsaved.size === 0) return
    const edited = this.edited()
    mkdirSync(this.#folder, { recursive: true })
    for (const check of this.#unsaved) {
      if (!edited.some(check.dependsOn)) writeFileSync(this.#pathOf(check), this.#keyOf(check))
    }
    this.#unsaved.clear()
  }
}
