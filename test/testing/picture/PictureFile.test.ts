import { assert, describe, it } from "@effect/vitest"
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  utimesSync,
  writeFileSync
} from "node:fs"
import { tmpdir } from "node:os"
import { dirname, join } from "node:path"
import * as PictureFile from "../../../src/testing/picture/PictureFile.ts"
import type { Recording } from "../../../src/testing/picture/Recording.ts"
import { readPicture } from "./readPicture.ts"

const recording = (title: string): Recording => ({
  version: 1,
  title,
  nodes: ["n1"],
  endMs: 1,
  violation: null,
  replay: null,
  events: [],
  messages: [],
  faults: [],
  calls: []
})

const inFolder = (use: (folder: string) => void): void => {
  const folder = mkdtempSync(join(tmpdir(), "titan-picture-"))
  try {
    use(folder)
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** Calls `use` with another working directory. */
const inDirectory = <A>(folder: string, use: () => A): A => {
  const before = process.cwd()
  process.chdir(folder)
  try {
    return use()
  } finally {
    process.chdir(before)
  }
}

describe("the file of a picture", () => {
  it("keeps texts that mean something in HTML or in replacements", () => {
    inFolder((folder) => {
      const file = join(folder, "new", "picture.html")
      const title = "</script><script>alert(1)</script> $& $` /* script */"
      assert.strictEqual(PictureFile.save(() => recording(title), { file, name: "x" }), `picture: ${file}`)
      assert.strictEqual(readPicture(file).title, title)
      assert.notInclude(readFileSync(file, "utf8"), "alert(1)")
      assert.deepStrictEqual(readdirSync(join(folder, "new")), ["picture.html"])
    })
  })

  it("is optional: the line says why it is missing, and nothing is left", () => {
    inFolder((folder) => {
      writeFileSync(join(folder, "occupied"), "")
      const line = PictureFile.save(() => recording("a run"), { file: join(folder, "occupied", "a.html"), name: "x" })
      assert.match(line, /^picture: not written \(.*(?:ENOTDIR|EEXIST)/)
      assert.deepStrictEqual(readdirSync(folder), ["occupied"])
    })
  })

  it("goes to the temporary directory if node_modules is read-only", () => {
    inFolder((folder) => {
      mkdirSync(join(folder, "node_modules"))
      // A file in the place of the cache refuses everybody, also root.
      writeFileSync(join(folder, "node_modules/.cache"), "")
      const path = inDirectory(folder, () => PictureFile.save(() => recording("read-only"), { name: "test" }))
        .replace("picture: ", "")
      assert.strictEqual(dirname(path), join(tmpdir(), "titan-raft"))
      assert.strictEqual(readPicture(path).title, "read-only")
      rmSync(path)
    })
  })

  it("stays while the errors of a large failed suite name it, and old ones are removed", () => {
    inFolder((folder) => {
      const cache = join(folder, "node_modules/.cache/titan-raft")
      mkdirSync(cache, { recursive: true })
      const old = join(cache, "run-old-00000000.html")
      writeFileSync(old, "")
      utimesSync(old, 0, 0)
      inDirectory(folder, () => {
        for (let n = 0; n < 40; n++) PictureFile.save(() => recording(`run ${n}`), { name: "test" })
      })
      assert.lengthOf(readdirSync(cache), 40)
      assert.isFalse(existsSync(old))
    })
  })
})
