import { join } from "node:path"
import type * as Titan from "../../cli/titan.ts"
import type { Version } from "../releases.ts"
import * as VersionedCluster from "../VersionedCluster.ts"
import type { Application } from "./Application.ts"

/** Returns the options for a process that runs an application with a version of Titan. */
export const processOf = ({ name }: Application<unknown>) => (version: Version): Titan.Options => {
  const options = VersionedCluster.processOf(version)
  const env = { ...options.env, APPLICATION: name, VERSION: JSON.stringify(version) }
  return { ...options, env, program: join(import.meta.dirname, "program.ts") }
}
