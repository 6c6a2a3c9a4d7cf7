/**
 * Checks the package that `npm pack` creates from the build.
 *
 * @module-tag slow
 */
import { checkPackage, createPackageFromTarballData } from "@arethetypeswrong/core"
import { assert, beforeAll, describe, it } from "@effect/vitest"
import { execFileSync, spawnSync } from "node:child_process"
import { cpSync, existsSync, mkdtempSync, readFileSync, realpathSync, rmSync, statSync, symlinkSync } from "node:fs"
import { isBuiltin, SourceMap } from "node:module"
import { tmpdir } from "node:os"
import { dirname, join, resolve } from "node:path"
import { publint } from "publint"
import { formatMessage } from "publint/utils"
import { memoized } from "./imports.ts"
import { pack, type Packed } from "./packed.ts"

let packed: Packed
let tarball: Buffer

beforeAll(() => {
  packed = pack()
  tarball = readFileSync(packed.path)
})

describe("the package", () => {
  it("passes `publint`", { tags: "long/package" }, async () => {
    const data = new Uint8Array(tarball).buffer
    const { messages, pkg } = await publint({ pack: { tarball: data }, strict: true })
    // It warns of every fallback, because Node takes the first one. Only TypeScript reads ours.
    const others = messages.filter(({ code }) => code !== "IMPORTS_FALLBACK_ARRAY_USE")
    assert.deepStrictEqual(others.map((message) => formatMessage(message, pkg, { color: false })), [])
  })

  it(
    "has types for each module when imported as an ES module",
    { tags: "long/package", timeout: 300_000 },
    async () => {
      const files = createPackageFromTarballData(new Uint8Array(tarball))
      // Each call searches all files, and the compiler asks for the same folders again and again.
      files.directoryExists = memoized(files.directoryExists.bind(files))
      const analysis = await checkPackage(files)
      assert.ok(analysis.types !== false)
      // The package does not support CommonJS or module resolution without `exports`; the tool
      // calls that `esm-only`.
      const unserved = new Set(["node10", "node16-cjs"])
      const problems = analysis.problems.filter((problem) =>
        !("resolutionKind" in problem && unserved.has(problem.resolutionKind))
      )
      assert.deepStrictEqual(problems, [])
    }
  )

  it("has nothing large by accident, and none of the modules that only the command line needs", () => {
    // About twice its size. Raise these limits when the package outgrows them.
    assert.isAtMost(packed.unpackedBytes, 60_000_000)
    assert.isAtMost(packed.files.length, 8000)
    assert.sameMembers(
      packed.files.filter((file) => file.startsWith("dist/cli/") && !file.endsWith(".map")),
      ["short.cjs", "titan.cjs", "chunks/Watchdog.js", "licenses.txt"].map((name) => `dist/cli/${name}`)
    )
  })

  it("maps declarations and the bundle of promises to their lines in `src`", () => {
    /** Returns the source from the position that the first `name` after `before` maps to. */
    const sourceAt = (file: string, before: string, name: string): string => {
      const text = packed.read(file)
      const lines = text.slice(0, text.indexOf(before + name) + before.length).split("\n")
      const map = new SourceMap(JSON.parse(packed.read(`${file}.map`)))
      const entry = map.findEntry(lines.length - 1, lines.at(-1)?.length ?? 0)
      assert.ok("originalSource" in entry, file)
      const source = packed.read(join(dirname(file), entry.originalSource))
      return source.split("\n")[entry.originalLine]?.slice(entry.originalColumn) ?? ""
    }
    assert.match(
      sourceAt("dist/layers/kv/KeyValueClient.d.ts", "export declare class ", "KeyValueClient"),
      /^KeyValueClient /
    )
    assert.match(sourceAt("dist/promise/JobSteps.d.ts", "  readonly ", "step"), /^step: /)
    const client = packed.files.find((file) => /chunks\/client-.*\.js$/.test(file)) ?? ""
    assert.include(sourceAt(client, "\"titan/kv/", "Client\""), "\"titan/kv/Client\"")
  })

  it("contains all sources that its source maps name", () => {
    const maps = packed.files.filter((file) => file.endsWith(".map"))
    assert.isAbove(maps.length, 100)
    const sources = maps.flatMap((map) => {
      const { sources }: { readonly sources: ReadonlyArray<string> } = JSON.parse(packed.read(map))
      return sources.map((source) => join(dirname(map), source))
    })
    const orphans = sources.filter((source) => !packed.files.includes(source))
    assert.deepStrictEqual(orphans, [], "dist has files without a source: delete dist and build again")
  })

  it("contains its licence, changelog and pages, and has no install scripts", () => {
    assert.includeMembers([...packed.files], ["LICENSE", "README.md", "CHANGELOG.md", "SECURITY.md", "AGENTS.md"])
    const links = [...packed.read("README.md").matchAll(/\]\((?!\w+:)([^)#]+)/g)].map(([, path = ""]) => path)
    assert.isAbove(links.length, 5)
    const isPacked = (path: string) => packed.files.some((file) => file === path || file.startsWith(`${path}/`))
    assert.deepStrictEqual(links.filter((path) => !isPacked(path)), [])
    const { private: isPrivate, scripts } = JSON.parse(packed.read("package.json"))
    assert.isUndefined(isPrivate)
    assert.doesNotHaveAnyKeys(scripts, ["preinstall", "install", "postinstall"])
  })

  it("has the copyright notice of each package whose code it bundles", () => {
    const files = [
      ...["cli", "promise", "layers/http/platform"].map((folder) => `${folder}/licenses.txt`),
      "ui/dashboard.js",
      "ui/picture.html"
    ]
    for (const file of files) {
      for (const part of packed.read(`dist/${file}`).split("\n---\n")) assert.isTrue(/Copyright/.test(part), file)
    }
  })

  it("has the notices of code that Effect has taken from other projects", () => {
    const holders = {
      "promise/licenses.txt": ["Tomas Della Vedova", "Robert Kieffer"],
      "cli/licenses.txt": ["Tomas Della Vedova", "Michelle Tilley"]
    }
    for (const [file, names] of Object.entries(holders)) {
      assert.deepStrictEqual(names.filter((name) => !packed.read(`dist/${file}`).includes(name)), [], file)
    }
  })

  it("brings no peer that npm would install, such as `effect` or a Redis client", () => {
    const packages: ReadonlyArray<{
      readonly dev?: true
      readonly peerDependencies?: object
      readonly peerDependenciesMeta?: Readonly<Record<string, { readonly optional?: true }>>
    }> = Object.values(JSON.parse(packed.read("package-lock.json")).packages)
    const peers = packages.flatMap(({ dev, peerDependencies = {}, peerDependenciesMeta = {} }) =>
      dev ? [] : Object.keys(peerDependencies).filter((name) => peerDependenciesMeta[name]?.optional !== true)
    )
    assert.deepStrictEqual(peers, [])
  })

  it("imports only its dependencies; take `@effect/platform-node` from src/layers/http/platform", () => {
    const { dependencies, peerDependencies } = JSON.parse(packed.read("package.json"))
    const imports = /^(?:import|export) .*?\bfrom "([^".][^"]*)"|^[^*\n]*\bimport\("([^".][^"]*)"\)/gm
    const foreign = packed.files.filter((file) => /^dist\/(?!ui\/).*\.(?:js|d\.ts)$/.test(file)).flatMap((file) =>
      [...packed.read(file).matchAll(imports)].flatMap(([, declared, inline]) => {
        const [name = ""] = /(?:@[^/]+\/)?[^#/]+/.exec(declared ?? inline ?? "") ?? []
        return isBuiltin(name) || name in dependencies || name in peerDependencies ? [] : [`${file}: ${name}`]
      })
    )
    assert.deepStrictEqual(foreign, [])
  })
})

describe("the scripts that npm runs by itself", () => {
  it("need no shell of Unix", () => {
    const { scripts }: { readonly scripts: Readonly<Record<string, string>> } = JSON.parse(packed.read("package.json"))
    for (const name of ["prepare", "prepack", "postpack"]) {
      // Windows runs them with cmd.exe, which knows `&&` and double quotes.
      const commands = (scripts[name] ?? "").replaceAll(/"[^"]*"/g, "…").split(" && ")
      for (const command of commands) {
        assert.match(command, /^(?:node -e …|node scripts\/\w+\.ts \w+|npm run -s \w+)$/, name)
      }
    }
  })
})

describe("a clone", () => {
  const root = resolve(import.meta.dirname, "..")
  const builtFrom = [".npmrc", "package.json", "tsconfig.json", "tsconfig.build.json", "scripts", "src"]

  it("is built once, gets its types when another project installs it, and is packed without `prepare`", {
    tags: "long/package",
    timeout: 300_000
  }, () => {
    const clone = mkdtempSync(join(tmpdir(), "titan-clone-"))
    try {
      for (const file of builtFrom) cpSync(join(root, file), join(clone, file), { recursive: true })
      // `npm ci --omit=dev` installs no compiler and must still succeed.
      execFileSync("npm", ["run", "prepare"], { cwd: clone, stdio: "pipe" })
      assert.isFalse(existsSync(join(clone, "dist")))
      symlinkSync(join(root, "node_modules"), join(clone, "node_modules"))
      /** Returns whether the clone has types. For a git URL, npm prepares it for both projects. */
      const prepareFor = (project: string): boolean => {
        const env = { ...process.env, npm_command: "install", npm_config_local_prefix: project }
        execFileSync(process.execPath, ["--run", "prepare"], { cwd: clone, env, stdio: "pipe" })
        return existsSync(join(clone, "dist/promise.d.ts"))
      }
      const builtMs = () => statSync(join(clone, "dist/promise.js")).mtimeMs
      assert.isFalse(prepareFor(realpathSync(clone)))
      const firstMs = builtMs()
      assert.isTrue(prepareFor(tmpdir()))

      // npm warns about the script at every installation of a package that has it.
      const before = readFileSync(join(clone, "package.json"), "utf8")
      const { status, stderr, stdout } = spawnSync("npm", ["pack"], { cwd: clone, encoding: "utf8" })
      assert.strictEqual(status, 0, stderr)
      assert.isBelow(`${stdout}${stderr}`.split("\n").length, 20)
      assert.strictEqual(builtMs(), firstMs)
      assert.strictEqual(readFileSync(join(clone, "package.json"), "utf8"), before)
      const tarball = join(clone, `titan-raft-${JSON.parse(before).version}.tgz`)
      const packedManifest = execFileSync("tar", ["-xzOf", tarball, "package/package.json"], { encoding: "utf8" })
      const { scripts, ...others } = JSON.parse(packedManifest)
      assert.isUndefined(scripts.prepare)
      assert.isString(scripts.build)
      assert.strictEqual(others.name, "titan-raft")
    } finally {
      rmSync(clone, { recursive: true, force: true })
    }
  })
})
