/** The databases of one server. Only a server that has some loads this module, and SQLite. */
import { join } from "node:path"
import type { Machines } from "../../kv/Store.ts"
import { machinePrefix } from "../model/Limits.ts"
import type { Databases } from "../model/Options.ts"
import * as Machine from "./Machine.ts"

/** Returns a state machine for each database, with its file in the data directory. */
export const machinesOf = (databases: Databases, directory: string): Machines =>
  Object.fromEntries(
    Object.entries(databases).map(([name, options]) => [
      machinePrefix + name,
      Machine.layer({ ...options, path: join(directory, "sql", `${name}.db`) })
    ])
  )
