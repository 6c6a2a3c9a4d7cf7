/**
 * Looks in the archive for an earlier cluster with the id that a new server derives from its
 * settings. The servers of its list can't show that cluster if all of them have lost their data, or
 * were replaced by others. They would then begin an empty cluster at the addresses of the first.
 */
import * as Effect from "effect/Effect"
import { Archive } from "../../features/archive/Archive.ts"
import { untilAnswered } from "../../features/archive/reading/ArchiveWait.ts"
import type * as ServerArchive from "../background/ServerArchive.ts"
import type { Name } from "../settings/SettingNames.ts"

/**
 * Returns the reason why this server must not begin the cluster `clusterId`, if the archive has a
 * history of that cluster. Waits until the archive answers.
 */
export const find = Effect.fnUntraced(function*(
  { layer }: ServerArchive.Options,
  clusterId: string,
  name: Name
): Effect.fn.Return<string | undefined> {
  const listing = Effect.flatMap(
    Archive,
    ({ folders, location }) => Effect.map(folders, (folders) => ({ folders, location }))
  )
  const { folders, location } = yield* untilAnswered(
    Effect.provide(listing, layer, { local: true }),
    "this server waits for its archive before it begins a new cluster, because the archive may show that the cluster " +
      `has had data. To begin without that check, start all servers once without ${name("archive")}`
  )
  const history = folders.find((folder) => folder.startsWith(clusterId))
  if (history === undefined) return undefined
  return `no server in ${name("peers")} has data, but the archive has the history ${location}/${history} of a ` +
    "cluster that began with the same servers. So this server does not begin an empty one. " +
    `If the data is in another directory, correct ${name("directory")}. ` +
    `If that cluster runs on other servers, start this one with ${name("join")} and only its own URL in ${
      name("peers")
    }. If its data is lost, restore it with titan snapshot restore. ` +
    "This start has written files, so restore into a new directory, and make it the data directory. " +
    `To begin without that data, give all servers another ${name("cluster")} or ${name("archive")}`
})
