/** Checks the arguments of Titan's drivers for SQL libraries, without loading Effect. */
import type { Database } from "./Database.ts"

/** Throws unless `given` is a database with promises. `example` shows a correct call. */
export const checkDatabase = (given: Database | undefined, example: string): void => {
  // This also refuses the database of the Effect API, whose `begin` is an effect, not a function.
  if (typeof given?.begin !== "function") throw new TypeError(`the database is missing; write ${example}`)
}
