/** Checks the arguments of the entries for libraries, which load no Effect. */
import type { Database } from "./Database.ts"

/** Throws unless `given` is a database with promises. `example` shows a correct call. */
export const checkDatabase = (given: Database | undefined, example: string): void => {
  // The database for Effect has a `begin` that is no function.
  if (typeof given?.begin !== "function") throw new TypeError(`the database is missing; write ${example}`)
}
