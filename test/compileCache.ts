import { resolve } from "node:path"

/** With this variable, Node keeps each module compiled, which halves the start of a program. */
export const compileCache = { NODE_COMPILE_CACHE: resolve(import.meta.dirname, "../node_modules/.cache/compiled") }

/** Linux copies a worker's page tables for each child process, and huge pages make them shorter. */
export const hugePages = { GLIBC_TUNABLES: "glibc.malloc.hugetlb=1" }
