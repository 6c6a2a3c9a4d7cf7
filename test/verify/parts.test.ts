import { assert, describe, it } from "@effect/vitest"
import { spawnSync } from "node:child_process"
import { globSync } from "node:fs"
import { options } from "../../vitest.config.ts"
import { read, root } from "../imports.ts"
import { quick } from "../quick.ts"
import { filesOf } from "./checkout.ts"
import { checksOf } from "./checks.ts"
import { isTest } from "./inputs.ts"
import * as Parts from "./parts.ts"

const files = filesOf(root)
const checks = () => Parts.all.flatMap((part) => checksOf(part, files, 1))

describe("the parts", () => {
  it("have every long tag and every file of tests", () => {
    const tags = options.test?.tags?.map(({ name }) => name) ?? []
    assert.sameMembers(Parts.long.flatMap(({ tag }) => tag ?? []), tags.filter((name) => name.startsWith("long/")))
    const names = new Set(checks().map(({ name }) => name))
    assert.deepStrictEqual(files.filter((file) => file.endsWith(".test.ts") && !names.has(file)), [])
  })

  it("find each long tag in the file of its test", () => {
    const others = files.filter((file) => /^test\/(?!verify\/).*\.ts$/.test(file) && !isTest(file))
    assert.deepStrictEqual(others.filter((file) => /["`]long\//.test(read(file))), [])
  })

  it("are those that the page on checks lists", () => {
    const section = read("docs/contributing/checks.md").split("## Long checks")[1]?.split("\n## ")[0] ?? ""
    assert.deepStrictEqual(section.match(/(?<=^\| `)\w+/gm), Parts.long.map(({ name }) => name))
  })

  it("name only existing tests for `npm test`", () => {
    assert.deepStrictEqual(quick.filter((glob) => globSync(glob, { cwd: root }).length === 0), [])
  })
})

describe("a changed file affects", () => {
  const model = "npx node test/model/main.ts --bound windows-disks"
  const quorum = "test/domain/Quorum.test.ts"
  const servers = "test/processes/cluster.test.ts"
  const links = "test/docs/links.test.ts"
  const sample = [model, quorum, servers, links, "V1a", "npm run types"]

  it.each([
    ["src/domain/Quorum.ts", sample],
    ["package-lock.json", sample],
    ["src/cli/Titan.ts", [servers, links, "npm run types"]],
    ["src/cli/Deleted.ts", [servers, links, "npm run types"]],
    ["src/features/sql/process/main.ts", [servers, links, "V1a", "npm run types"]],
    ["test/seedRandom.ts", [quorum, servers, links, "npm run types"]],
    [quorum, [quorum, links, "npm run types"]],
    ["docs/PROOF.md", [links]]
  ])("the checks that can read it: %s", (file, expected) => {
    const affected = checks().filter(({ dependsOn, name }) => sample.includes(name) && dependsOn(file))
    assert.sameMembers([...new Set(affected.map(({ name }) => name))], expected)
  })
})

describe("npm run verify", { tags: "slow" }, () => {
  const run = (args: ReadonlyArray<string>, env: NodeJS.ProcessEnv = {}) =>
    spawnSync(process.execPath, ["test/verify/main.ts", ...args], {
      cwd: root,
      encoding: "utf8",
      env: { ...process.env, ...env },
      timeout: 30_000
    })

  it.each([
    [["model", "modle"], {}, "There is no part modle."],
    [["--since", "no-such-commit"], {}, "git knows no commit"],
    [[], { npm_config_list: "true" }, "npm has kept --list for itself"]
  ])("refuses a mistake before it runs anything: %s", (args, env, problem) => {
    const { status, stderr, stdout } = run(args, env)
    assert.deepStrictEqual([status, stdout], [2, ""])
    assert.include(stderr, problem)
  })

  it("fails at once if a tool of a part is missing", () => {
    // This folder has git, and no other tool.
    const PATH = spawnSync("git", ["--exec-path"], { encoding: "utf8" }).stdout.trim()
    const { status, stderr } = run(["etcd", "--fresh"], { PATH })
    assert.strictEqual(status, 1)
    assert.match(stderr, /^Nothing was run\. .* needs etcd, .*: run npm run test:tools -- --long\n$/)
  })
})
