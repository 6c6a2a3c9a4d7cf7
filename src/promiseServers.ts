/**
 * The server code of `titan-raft/promise`. That module loads this file only when a program starts a
 * server.
 *
 * The test kit's dynamic import is here because every program with a server uses this file.
 * Rolldown can't bundle a program into a single file if the program leaves a dynamic import unused.
 */
export { start } from "./promise/Serve.ts"

export const loadInMemory = () => import("./testing/InMemory.ts")
