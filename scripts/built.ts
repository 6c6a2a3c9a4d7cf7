/** Records what `dist` contains and what it was built from, so that nothing is built twice. */
import { createHash } from "node:crypto"
import { existsSync, globSync, readFileSync, statSync, writeFileSync } from "node:fs"
import { join } from "node:path"

/** `code` is enough to run Titan, and `package` also has the declarations. */
export type Stage = "code" | "package"

const hashOf = (root: string, patterns: ReadonlyArray<string>, text = ""): string => {
  const hash = createHash("sha256").update(text)
  for (const file of globSync([...patterns], { cwd: root }).toSorted()) {
    const path = join(root, file)
    if (statSync(path).isFile()) hash.update(`\0${file}\0`).update(readFileSync(path))
  }
  return hash.digest("hex")
}

/** Returns a hash of everything that a build reads. `npm pack` edits the manifest's scripts. */
export const sourcesOf = (root: string): string => {
  const manifest = { ...JSON.parse(readFileSync(join(root, "package.json"), "utf8")), scripts: undefined }
  return hashOf(root, ["package-lock.json", "tsconfig*.json", "scripts/**", "src/**"], JSON.stringify(manifest))
}

const pathOf = (root: string): string => join(root, "dist/.built")

/** Records a finished stage. Take `sources` before it begins, because they can change meanwhile. */
export const record = (root: string, stage: Stage, sources: string): void =>
  writeFileSync(pathOf(root), `${stage} ${hashOf(root, ["dist/**"], sources)}`)

/** Returns the stage that `dist` has reached, unless it or its sources have changed since. */
export const stageOf = (root: string, sources: string): Stage | undefined => {
  if (!existsSync(pathOf(root))) return undefined
  const [stage, hash] = readFileSync(pathOf(root), "utf8").split(" ")
  return hash === hashOf(root, ["dist/**"], sources) ? stage as Stage : undefined
}
