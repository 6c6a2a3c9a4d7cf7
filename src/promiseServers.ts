/**
 * The server code of `titan-raft/promise`. That module loads this file only when a program starts a
 * server.
 *
 * `loadInMemory` loads the test kit from here, and not from `promise.ts`, for the sake of users'
 * bundlers. Rolldown can't bundle a program into a single file if the program leaves a dynamic
 * import unused. So `promise.ts` dynamically imports only this file, which every program with a
 * server uses.
 */
export { start } from "./promise/Serve.ts"

export const loadInMemory = () => import("./testing/InMemory.ts")
