/**
 * Checks that users can import all public modules, from `dist` and from `src`, and nothing else.
 */
import { assert, describe, it } from "@effect/vitest"
import { existsSync, readFileSync } from "node:fs"
import { createRequire } from "node:module"
import { dirname, join, resolve } from "node:path"

const root = resolve(import.meta.dirname, "..")
const manifest: {
  readonly exports: Readonly<Record<string, string | Readonly<Record<string, string>>>>
  readonly bin: Readonly<Record<string, string>>
} = JSON.parse(readFileSync(join(root, "package.json"), "utf8"))

const paths = Object.entries(manifest.exports).filter(([path]) => !["./package.json", "./internal/*"].includes(path))

/**
 * Returns all modules that `file` loads, directly or not. Reads the compiled files, which have no
 * type imports.
 */
const loadedBy = (file: string): ReadonlySet<string> => {
  const loaded = new Set([file])
  for (const path of loaded) {
    if (!path.startsWith("/")) continue
    for (
      const [, name = ""] of readFileSync(path, "utf8").matchAll(/^(?:import|export) (?:[^"'`]* from )?"([^"]+)"/gm)
    ) {
      loaded.add(name.startsWith(".") ? resolve(dirname(path), name) : name)
    }
  }
  return loaded
}

describe("package.json", () => {
  it("exports modules that exist, built and as source", () => {
    assert.isAbove(paths.length, 15)
    const files = paths.flatMap(([, target]) => typeof target === "string" ? [target] : Object.values(target))
    assert.deepStrictEqual([...files, manifest.bin["titan"] ?? ""].filter((file) => !existsSync(join(root, file))), [])
  })

  it("names each path as the namespace of src/index.ts", async () => {
    const namespaces = Object.keys(await import("titan-raft")).map((name) => `./${name}`)
    assert.sameMembers(paths.map(([path]) => path), [
      ".",
      "./engine",
      "./engine/testing",
      "./promise",
      "./prisma",
      "./kysely",
      "./drizzle",
      "./testing",
      ...namespaces
    ])
  })

  it("allows imports of every public module by its path, and of no other module", async () => {
    for (const [path] of paths) {
      const module: object = await import(/* @vite-ignore */ `titan-raft${path.slice(1)}`)
      assert.isNotEmpty(Object.keys(module), path)
    }
    const outcome = await import(/* @vite-ignore */ `titan-raft/${"Requests"}`).catch((error: unknown) => String(error))
    assert.match(String(outcome), /Requests/)
  })

  it("has no code below `internal`, which only gives names to types", () => {
    assert.throws(() => createRequire(import.meta.url)("titan-raft/internal/domain/Step"), /not defined by "exports"/)
  })

  it("lets CommonJS programs load every public module", () => {
    // Node's own loader, because the loader of the tests has other rules.
    const load = createRequire(import.meta.url)
    for (const [path] of paths) assert.isNotEmpty(Object.keys(load(`titan-raft${path.slice(1)}`)), path)
  })

  it("has a core and a client that do not need Node", () => {
    const core = ["Configuration", "Settings", "Step"]
    const services = ["Machine", "RaftNode", "StateMachine", "Storage", "Transport", "TransportMemory"]
    const client = ["RaftClient", "KeyValueClient"]
    const packagesOf = (name: string): ReadonlyArray<string> => {
      const target = manifest.exports[`./${name}`]
      const file = typeof target === "object" ? target["default"] : undefined
      // Snapshots of machines need `sorted-btree`, which is plain JavaScript without imports.
      return [...loadedBy(join(root, file ?? name))].filter((path) => !/^(?:\/|effect\/|sorted-btree$)/.test(path))
    }
    assert.include(packagesOf("StorageFile"), "node:fs")
    assert.deepStrictEqual([...core, ...services, ...client].flatMap(packagesOf), [])
  })
})
