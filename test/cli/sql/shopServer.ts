/** Starts a server with the database `shop`, for `titan sql`. */
import * as Effect from "effect/Effect"
import { join } from "node:path"
import * as SqlServer from "../../server/api/routes/sqlServer.ts"
import * as Titan from "../titan.ts"

export const start = Effect.map(SqlServer.start(), ({ directory, titan, url }) => ({
  url,
  directory,
  shop: titan.database("shop"),
  path: (name: string) => join(directory, name),
  sql: (...args: ReadonlyArray<string>) =>
    Titan.runHere(["sql", "--endpoint", url, "--timeout-ms", "30000", "shop", ...args])
}))
