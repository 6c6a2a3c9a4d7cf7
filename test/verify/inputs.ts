/**
 * Finds the files that can change the result of a check.
 *
 * A check that only imports modules depends on these. If its own code can read a file or start a
 * process, it depends on all files but the docs and other tests. If that code also names a page or
 * a test, or lists the project's files, it depends on all files.
 */
import { statSync } from "node:fs"
import { join } from "node:path"
import { setupFiles } from "../../vitest.config.ts"
import { type Canary, huntOf } from "../canaries/canaries.ts"
import { loadedBy, memoized, root, withoutDocstrings } from "../imports.ts"

/** Takes a path from the root. The file may have been deleted. */
export type Inputs = (file: string) => boolean

export const isTest: Inputs = (file) => /^(?:test|examples)\/.*\.test\.ts$/.test(file)

export const allButDocs: Inputs = (file) => !/\.md$|^docs\//.test(file) || file.startsWith("test/")

/** The tests in `examples` count as code, because pages and installed packages run them. */
const isCode = memoized((file) => allButDocs(file) && !(isTest(file) && file.startsWith("test/")))

/** Every check depends on the dependencies, and on the code that chooses and judges it. */
const isOfAll = memoized((file) =>
  /^(?:package(?:-lock)?\.json$|tsconfig|test\/verify\/|test\/imports\.ts$)/.test(file) && !isTest(file)
)

const isOfPages = memoized((file) =>
  /^(?:src\/ui|scripts)\//.test(file)
  || ["dashboard", "picture"].some((page) => loadedBy(`src/ui/${page}/main.tsx`).has(file))
)

/** The files that modules of the product find by `import.meta`. Unlisted ones may use all code. */
const foundBy: Readonly<Record<string, Inputs>> = {
  "src/features/archive/s3/Providers.ts": () => false,
  "src/layers/client-protocol/client/ClientToken.ts": () => false,
  "src/features/sql/server/ProgramSource.ts": (file) => loadedBy("src/features/sql/process/main.ts").has(file),
  "src/server/ui/PageFiles.ts": isOfPages,
  "src/testing/cluster/FollowedClient.ts": () => false,
  "src/testing/picture/PictureFile.ts": isOfPages
}

const everything: Inputs = () => true

/** Returns the files that a module may use without importing them. */
const usedBy = memoized((module): Inputs | undefined => {
  if (statSync(join(root, module), { throwIfNoEntry: false })?.isFile() !== true) return undefined
  const text = withoutDocstrings(module)
  if (module.startsWith("src/")) return text.includes("import.meta") ? foundBy[module] ?? isCode : undefined
  if (/\.md\b|["`/]docs\b|\.test\.ts|"ls-files"|"pack", "--/.test(text)) return everything
  const reachesOut =
    /"node:(?:fs|child_process|worker_threads)|import\.meta\.(?!main)|\bimport\((?!")|["`](?:\.\/)?(?:test|examples|ops|dist)\//
  return reachesOut.test(text) ? isCode : undefined
})

export const ofProgram = memoized((entry): Inputs => {
  const modules = loadedBy(entry)
  const others = [...new Set([...modules].flatMap((module) => usedBy(module) ?? []))]
  return (file) => modules.has(file) || isOfAll(file) || others.some((uses) => uses(file))
})

const isOfVitest = memoized((file) => ["vitest.config.ts", ...setupFiles].some((entry) => loadedBy(entry).has(file)))

export const ofTests = memoized((entry): Inputs => {
  const own = ofProgram(entry)
  return (file) => own(file) || isOfVitest(file)
})

export const ofCanary = (canary: Canary): Inputs => {
  const checks = canary.caughtBy === "tests"
    ? canary.tests.map(ofTests)
    : [ofProgram(canary.caughtBy === "model" ? "test/model/main.ts" : huntOf(canary.clients))]
  return (file) => file.startsWith("test/canaries/") || file === canary.file || checks.some((uses) => uses(file))
}
