/** Checks the map of the code against `src`. */
import { assert, describe, it } from "@effect/vitest"
import { existsSync, globSync } from "node:fs"
import { dirname, join } from "node:path"
import { pageOf, root } from "./Pages.ts"

/** Returns the folders of the map, in which two spaces mean one level. */
const mapped = (): ReadonlyArray<string> => {
  const map = /```text\n(src\/.*?)```/s.exec(pageOf("docs/contributing/map.md").text)?.[1] ?? ""
  const parents: Array<string> = []
  return [...map.matchAll(/^( *)([\w-]+\/(?:, [\w-]+\/)*)/gm)].flatMap(([, indent = "", names = ""]) => {
    const depth = indent.length / 2
    const folders = names.split(", ").map((name) => join(parents[depth - 1] ?? "", name.slice(0, -1)))
    parents[depth] = folders[0] ?? ""
    return folders
  })
}

describe("the architecture", () => {
  it("names only folders that exist", () => {
    assert.deepStrictEqual(mapped().filter((path) => !existsSync(join(root, path))), [])
  })

  it("explains every folder of the services, the layers and the test kit that has ten files or more", () => {
    const folders = globSync("src/{services,layers,features,server,testing}/**/*.ts", { cwd: root }).map(dirname)
    const large = [...new Set(folders)].filter((folder) => folders.filter((other) => other === folder).length >= 10)
    assert.deepStrictEqual(large.filter((folder) => !mapped().includes(folder)), [])
  })

  it("has only the services and their public modules at the top of their folder", () => {
    assert.sameMembers(
      globSync("*.ts", { cwd: join(root, "src/services") }),
      ["LiveQuery", "Machine", "RaftClient", "RaftNode", "SortedMap", "StateMachine", "Storage", "Table", "Transport"]
        .map((name) => `${name}.ts`)
    )
  })
})
