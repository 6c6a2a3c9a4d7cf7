/**
 * A program with `declaration: true` can export a value of any type in a public signature.
 *
 * @module-tag slow
 */
import { afterAll, assert, beforeAll, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { cpSync, mkdtempSync, readFileSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs"
import { tmpdir } from "node:os"
import { join, resolve } from "node:path"
import { type InterfaceDeclaration, type Node, SyntaxKind } from "typescript/ast"
import { API, type Project, type Symbol as Named, SymbolFlags } from "typescript/sync"
import { publicModules } from "./docs/PublicExports.ts"

const root = resolve(import.meta.dirname, "..")

interface UsedType {
  readonly file: string
  readonly name: string
  readonly parameters: number
  readonly isAlias: boolean
  readonly isExported: boolean
}

let folder: string
let types: ReadonlyArray<UsedType>

const installed = (path: string): string => join(folder, "node_modules/titan-raft", path)

const configure = (files: ReadonlyArray<string>): string => {
  const compilerOptions = { strict: true, module: "NodeNext", declaration: true, skipLibCheck: true, types: [] }
  const path = join(folder, "tsconfig.json")
  writeFileSync(path, JSON.stringify({ compilerOptions, files }))
  return path
}

const identifiersIn = (node: Node): Array<Node> => {
  const found = node.kind === SyntaxKind.Identifier ? [node] : []
  node.forEachChild((child) => void found.push(...identifiersIn(child)))
  return found
}

/** Returns Titan's types that the exports of the root files mention, directly or not. */
const usedTypes = ({ checker, program }: Project): ReadonlyArray<UsedType> => {
  const original = (one: Named): Named => one.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(one) : one
  const exportsOf = (module: Named): ReadonlyArray<Named> =>
    checker.getExportsOfModule(module).map(original)
      .flatMap((one) => one.flags & SymbolFlags.ValueModule ? exportsOf(one) : [one])
  const exportsOfFile = (file: string): ReadonlyArray<Named> =>
    exportsOf(checker.getSymbolAtLocation(program.getSourceFile(file) ?? assert.fail(file)) ?? assert.fail(file))
  const typeFlags = SymbolFlags.Class | SymbolFlags.Interface | SymbolFlags.TypeAlias
  const followed = typeFlags | SymbolFlags.BlockScopedVariable | SymbolFlags.Function
  const reached = new Set(program.getRootFileNames().flatMap(exportsOfFile))
  const found: Array<UsedType> = []
  for (const symbol of reached) {
    if ((symbol.flags & followed) === 0) continue
    for (const declaration of symbol.declarations.filter(({ path }) => path.includes("/titan-raft/dist/"))) {
      const node = declaration.resolve() ?? assert.fail(symbol.name)
      for (const one of checker.getSymbolAtLocation(identifiersIn(node))) if (one) reached.add(original(one))
      if ((symbol.flags & typeFlags) === 0 || node.kind === SyntaxKind.VariableDeclaration) continue
      const file = node.getSourceFile().fileName
      found.push({
        file,
        name: symbol.name,
        parameters: (node as InterfaceDeclaration).typeParameters?.length ?? 0,
        isAlias: node.kind === SyntaxKind.TypeAliasDeclaration,
        isExported: exportsOfFile(file).includes(symbol)
      })
    }
  }
  return found
}

/** Compiles a module of a program, and returns its declarations. */
const declarationsOf = (lines: ReadonlyArray<string>): string => {
  writeFileSync(join(folder, "program.mts"), lines.join("\n"))
  const args = ["-p", configure(["program.mts"]), "--checkers", "1"]
  const { status, stdout } = spawnSync(join(root, "node_modules/.bin/tsc"), args, { encoding: "utf8" })
  assert.strictEqual(status, 0, stdout)
  return readFileSync(join(folder, "program.d.mts"), "utf8")
}

beforeAll(() => {
  folder = realpathSync(mkdtempSync(join(tmpdir(), "titan-types-")))
  // Through a link, the compiler would name every file by a relative path.
  cpSync(join(root, "dist"), installed("dist"), { recursive: true, filter: (path) => !/\.(?:c?js|map)$/.test(path) })
  cpSync(join(root, "package.json"), installed("package.json"))
  symlinkSync(join(root, "node_modules/effect"), join(folder, "node_modules/effect"))
  const entries = publicModules().map((file) => installed(file.replace(/^src(.*)\.ts$/, "dist$1.d.ts")))
  const api = new API({ cwd: folder })
  try {
    types = api.createSnapshot({ openProjects: [configure(entries)] }).getProjects().flatMap(usedTypes)
  } finally {
    api.close()
  }
})

afterAll(() => rmSync(folder, { recursive: true, force: true }))

it("every interface and class in a public signature is an export of its file", () => {
  assert.includeMembers(types.map(({ name }) => name), ["Held", "Histogram", "PackedEntries"])
  // The compiler replaces a private alias by its definition.
  const hidden = types.filter(({ isAlias, isExported }) => !isAlias && !isExported)
  assert.deepStrictEqual(hidden.map(({ file, name }) => `${file} ${name}`), [])
})

it("the compiler can name all of these exports", () => {
  const values = types.filter(({ isExported }) => isExported).map(({ file, name, parameters }, i) => {
    const applied = parameters === 0 ? "" : `<${Array(parameters).fill("any").join(", ")}>`
    return `export declare const v${i}: import("${file.replace(/d\.ts$/, "js")}").${name}${applied}`
  })
  writeFileSync(installed("values.d.ts"), values.join("\n"))
  const declared = declarationsOf([
    "import * as values from \"./node_modules/titan-raft/values.js\"",
    ...values.map((_, i) => `export const v${i} = values.v${i}`)
  ])
  assert.include(declared, ".Histogram")
  assert.notInclude(declared, "node_modules")
})

it("common calls need only public names", () => {
  const declared = declarationsOf([
    "import { Effect, Schema } from \"effect\"",
    "import { Counter, JobQueue, Lock, RaftNode } from \"titan-raft\"",
    "const emails = JobQueue.make({ name: \"emails\", payload: Schema.String })",
    "export const add = Effect.flatMap(emails, (queue) => queue.add(\"ada\"))",
    "export const find = Effect.flatMap(emails, (queue) => queue.get(\"1\"))",
    "export const counts = Effect.flatMap(emails, (queue) => queue.counts)",
    "export const measures = Effect.flatMap(RaftNode.RaftNode, (node) => node.measures)",
    "export const next = Counter.next(\"a\")",
    "export const held = Lock.acquire(\"a\")"
  ])
  assert.deepStrictEqual(declared.split("\n").filter((line) => line.includes("/internal/")), [])
})
