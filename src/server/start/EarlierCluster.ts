/**
 * Looks in the archive and among the automatic backups for an earlier cluster with the id that a
 * new server derives from its settings. The servers of its list can't show that cluster if all of
 * them have lost their data, or were replaced by others. They would then begin an empty cluster at
 * the addresses of the first.
 */
import * as Effect from "effect/Effect"
import { Archive } from "../../features/archive/Archive.ts"
import { untilAnswered } from "../../features/archive/reading/ArchiveWait.ts"
import * as BackupDirectory from "../../layers/storage/backups/BackupDirectory.ts"
import type * as AutomaticBackups from "../background/AutomaticBackups.ts"
import type * as ServerArchive from "../background/ServerArchive.ts"
import type { Name } from "../settings/SettingNames.ts"

/** `evidence` says where the cluster was found, and `place` is the setting for that place. */
const refusal = (evidence: string, place: "archive" | "backupDir", name: Name): string =>
  `no server in ${name("peers")} has data, but ${evidence} of a ` +
  "cluster that began with the same servers. So this server does not begin an empty one. " +
  `If the data is in another directory, correct ${name("directory")}. ` +
  `If that cluster runs on other servers, start this one with ${name("join")} and only its own URL in ${
    name("peers")
  }. If its data is lost, restore it with titan snapshot restore. ` +
  "This start has written files, so restore into a new directory, and make it the data directory. " +
  `To begin without that data, give all servers another ${name("cluster")} or ${name(place)}`

/** Waits until the archive answers. */
const findInArchive = Effect.fnUntraced(function*(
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
  return history && refusal(`the archive has the history ${location}/${history}`, "archive", name)
})

const findInBackups = (
  { directory }: AutomaticBackups.Options,
  clusterId: string,
  name: Name
): Effect.Effect<string | undefined> =>
  Effect.match(BackupDirectory.findOfCluster(directory, clusterId), {
    onSuccess: (path) => path && refusal(`${path} is a backup`, "backupDir", name),
    onFailure: ({ message }) =>
      `${message}. This server does not begin a new cluster, because its backups may show that the cluster has had ` +
      `data. Repair that directory, or start all servers once without ${name("backupDir")}`
  })

/**
 * Returns a search for the reason why this server must not begin the cluster `clusterId`. Returns
 * `undefined` if the server has no place to search.
 */
export const check = (
  archive: ServerArchive.Options | undefined,
  backups: AutomaticBackups.Options | undefined,
  clusterId: string,
  name: Name
): Effect.Effect<string | undefined> | undefined =>
  (archive ?? backups) && Effect.gen(function*() {
    // The archive comes first, because it has later writes than a backup.
    const archived = archive && (yield* findInArchive(archive, clusterId, name))
    return archived ?? (backups && (yield* findInBackups(backups, clusterId, name)))
  })
