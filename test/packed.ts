/**
 * Packs the build, as `npm publish` would. All files of a run of Vitest share one package.
 */
import { execFileSync } from "node:child_process"
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import type { TestProject } from "vitest/node"
import { renameOnce } from "./renameOnce.ts"

const root = resolve(import.meta.dirname, "..")

export interface Packed {
  /** The path of the tarball. */
  readonly path: string
  readonly files: ReadonlyArray<string>
  readonly unpackedBytes: number
  /** Returns the text of a packed file, read from the project. */
  readonly read: (file: string) => string
}

/** Vitest calls this before it starts the workers, and the returned function at the end. */
export const setup = (project: TestProject): () => void => {
  const folder = process.env["TEST_PACKAGES"] = mkdtempSync(join(tmpdir(), "titan-packed-"))
  project.onTestsRerun(() => rmSync(join(folder, "package"), { recursive: true, force: true }))
  return () => rmSync(folder, { recursive: true, force: true })
}

/**
 * Packs without running the package's scripts, because they would rebuild `dist` while other tests
 * use it. The folder gets its name at the end, because another worker may look for it meanwhile.
 */
const packInto = (folder: string): void => {
  const unfinished = mkdtempSync(`${folder}-`)
  const args = ["pack", "--json", "--ignore-scripts", "--pack-destination", unfinished]
  const printed = execFileSync("npm", args, { cwd: root, stdio: ["ignore", "pipe", "ignore"] })
  writeFileSync(join(unfinished, "printed.json"), printed)
  renameOnce(unfinished, folder)
}

export const pack = (): Packed => {
  const { TEST_PACKAGES } = process.env
  if (TEST_PACKAGES === undefined) throw new Error("test/packed.ts must be in Vitest's option globalSetup")
  const folder = join(TEST_PACKAGES, "package")
  if (!existsSync(folder)) packInto(folder)
  const printed = readFileSync(join(folder, "printed.json"), "utf8")
  const [manifest]: ReadonlyArray<{
    readonly filename: string
    readonly unpackedSize: number
    readonly files: ReadonlyArray<{ readonly path: string }>
  }> = JSON.parse(printed)
  if (manifest === undefined) throw new Error(`npm created no package: ${printed}`)
  return {
    path: join(folder, manifest.filename),
    files: manifest.files.map(({ path }) => path),
    unpackedBytes: manifest.unpackedSize,
    read: (file) => readFileSync(join(root, file), "utf8")
  }
}
