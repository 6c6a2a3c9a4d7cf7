/**
 * The server code of `titan-raft/promise`. That module loads this file only when a program starts a
 * server.
 *
 * `loadInMemory` loads the test kit from here, and not from `promise.ts`, for the sake of users'
 * bundlers. The bundler Rolldown can't produce a single file if a dynamic import is in a function
 * that the program doesn't use. So `promise.ts` dynamically imports only this file, which every
 * program with a server uses.
 */
export { stateAt } from "./promise/History.ts"
export { start } from "./promise/Serve.ts"

export const loadInMemory = () => import("./testing/InMemory.ts")
