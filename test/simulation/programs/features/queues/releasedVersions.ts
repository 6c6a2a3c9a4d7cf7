/**
 * Loads the releases that may share a cluster with this version, as they are built from the git
 * history.
 */
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import { build, latest } from "../../../../processes/releases.ts"
import { countJobs, type Version } from "./Version.ts"

export const load = async (): Promise<ReadonlyArray<Version>> => {
  await Effect.runPromise(build(latest))
  const moduleAt = (path: string) => import(pathToFileURL(join(latest.directory, "dist", path)).href)
  countJobs((await moduleAt("services/time/TestHooks.js")).none.serial)
  return [{ ...await moduleAt("index.js"), level: latest.level }]
}
