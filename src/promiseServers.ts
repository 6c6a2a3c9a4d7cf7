/**
 * The servers of `titan-raft/promise`, which loads this file when a program starts one.
 *
 * The test kit's dynamic import is in this file, which every program with a server uses. If a
 * program leaves a dynamic import unused, Rolldown can't bundle it into a single file.
 */
export { start } from "./promise/Serve.ts"

export const loadInMemory = () => import("./testing/InMemory.ts")
