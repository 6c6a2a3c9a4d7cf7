/**
 * Lets `examples/auction` use this checkout. The example has its own `package.json`, so Node finds
 * "titan-raft" there only in `node_modules`. Vitest calls `setup` before it starts its workers.
 */
import { existsSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs"
import { join } from "node:path"

const modules = join(import.meta.dirname, "../examples/auction/node_modules")

export const setup = (): void => {
  if (existsSync(join(modules, "titan-raft"))) return
  for (const name of [".bin", "titan-raft"]) mkdirSync(join(modules, name), { recursive: true })
  // A link to the whole checkout would be a cycle, in which Vitest finds every test again.
  for (const name of ["package.json", "dist", "src"]) {
    symlinkSync(`../../../../${name}`, join(modules, "titan-raft", name))
  }
  // The build's `main.js` isn't executable, so a link to it wouldn't run.
  const titan = `#!/bin/sh\nexec node "$(dirname "$0")/../titan-raft/dist/main.js" "$@"\n`
  writeFileSync(join(modules, ".bin/titan"), titan, { mode: 0o755 })
}

if (import.meta.main) setup()
