import { resolve } from "node:path"

/** With this variable, Node keeps each module compiled, which halves the start of a program. */
export const compileCache = { NODE_COMPILE_CACHE: resolve(import.meta.dirname, "../node_modules/.cache/compiled") }
