/** `titan snapshot status`: verifies and describes a backup or an archive, without a server. */
import * as Command from "effect/cli/Command"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Levels from "../../domain/Levels.ts"
import type { Summary } from "../../layers/kv/store/Summary.ts"
import type * as BackupFile from "../../layers/storage/backups/BackupFile.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as ArchiveStatus from "./ArchiveStatus.ts"
import * as BackupSource from "./BackupSource.ts"
import { toFailed } from "./SnapshotSave.ts"

const joinIds = (ids: ReadonlyArray<string>): string => ids.length === 0 ? "none" : ids.join(", ")

const summaryRows = ({ head, snapshot }: BackupFile.Backup, { keys, machines, revision, sessions }: Summary) => {
  const { configuration, last, sizeBytes } = snapshot
  return [
    ["cluster", head.clusterId],
    ["index", `${last.index}`],
    ["term", `${last.term}`],
    ["voters", joinIds(configuration.voters)],
    ["learners", joinIds(configuration.learners)],
    ...(keys === null
      ? [["state", "of another state machine than the key-value store"]]
      : [["keys", `${keys}`], ["revision", `${revision}`]]),
    ...(machines === undefined ? [] : [["state machines", joinIds(machines)]]),
    ["sessions", `${sessions}`],
    ["bytes", `${sizeBytes}`],
    ["taken by", head.takenBy],
    ["checksum", "ok"]
  ]
}

export const command = Command.make(
  "status",
  { file: BackupSource.argument, json: PlainFlag.json },
  (flags) =>
    Effect.gen(function*() {
      if ((yield* BackupSource.kindOf(flags.file)) === "archive") {
        return yield* ArchiveStatus.run(flags.file, flags.json)
      }
      const { backup, summary } = yield* BackupSource.examine(flags.file)
      const { head, snapshot: { configuration, last, sizeBytes } } = backup
      const { learners, voters } = configuration
      const { level, takenBy } = head
      const what = {
        ...last,
        voters,
        learners,
        ...summary,
        sizeBytes,
        takenBy,
        level: Levels.ofMachine(level?.level),
        checksum: "ok"
      }
      const json = { file: flags.file, clusterId: head.clusterId, ...what }
      yield* Console.log(flags.json ? JSON.stringify(json) : Table.format(summaryRows(backup, summary)))
    }).pipe(Effect.scoped, Effect.catchTag("StorageError", (error) => Effect.fail(toFailed("standard input")(error))))
)
  .pipe(
    Command.withDescription(
      "Read a backup completely and describe its content, or verify every object of an archive and list the times and revisions that it can restore. Exit code 1: the data is damaged, is not a backup or an archive, or is from a later version, or the end of the archive's latest history can't be restored; the output gives the position of the damage"
    )
  )
