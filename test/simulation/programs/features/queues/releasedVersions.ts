/**
 * Loads the releases that have job queues, as they are built from the git history.
 */
import * as Effect from "effect/Effect"
import { join } from "node:path"
import { pathToFileURL } from "node:url"
import { build, type Release, releases } from "../../../../processes/releases.ts"
import { countJobs, type Version } from "./Version.ts"

export const loadOne = async (release: Release): Promise<Version> => {
  await Effect.runPromise(build(release))
  const moduleAt = (path: string) => import(pathToFileURL(join(release.directory, "dist", path)).href)
  const version: Version = { ...await moduleAt("index.js"), level: release.level }
  if (release.level === 1) return version
  if (release.level > 2) {
    if (release.level === 3) countJobs((await moduleAt("layers/effect/queue/QueueAccess.js")).operationsOf)
    else countJobs((await moduleAt(`services/${release.level < 6 ? "" : "time/"}TestHooks.js`)).none.serial)
    return version
  }
  // This release counts the jobs of a process, and orders them by the last six digits.
  const { nextNumber }: { readonly nextNumber: () => number } = await moduleAt("layers/effect/queue/QueueOffers.js")
  const reset = () => {
    for (let left = 999_999 - nextNumber() % 1e6; left > 0; left--) nextNumber()
  }
  return { ...version, reset }
}

export const withOtherQueues: ReadonlyArray<Release> = releases.filter(({ level }) => level > 0)

export const load = (): Promise<ReadonlyArray<Version>> => Promise.all(withOtherQueues.map(loadOne))
