/** Prepares a worker of Vitest for the programs that its tests start. */
import { flushCompileCache } from "node:module"
import { beforeAll } from "vitest"

// Without the workers' huge pages, programs use as much memory as they do for users.
delete process.env["GLIBC_TUNABLES"]

// Node writes its cache only at a normal exit, and tests kill most of their programs.
beforeAll(() => flushCompileCache())
