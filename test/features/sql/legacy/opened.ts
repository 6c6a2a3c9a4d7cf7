/** Opens databases of statements that last as long as the test. */
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { expect, onTestFinished } from "vitest"
import { Copy } from "./copy.ts"

export const opened = (migration?: string): Copy => {
  const directory = mkdtempSync(join(tmpdir(), "titan-sql-"))
  const copy = new Copy(join(directory, "shop.sqlite"))
  onTestFinished(() => {
    copy.close()
    rmSync(directory, { recursive: true })
  })
  if (migration !== undefined) expect(copy.migrate(migration)).toEqual([])
  return copy
}
