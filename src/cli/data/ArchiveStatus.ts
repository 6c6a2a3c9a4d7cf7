/** `titan snapshot status LOCATION`: verifies an archive, and lists what it can restore. */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as ArchiveCheck from "../../layers/archive/ArchiveCheck.ts"
import type { Range } from "../../layers/archive/ObjectNames.ts"
import * as Periods from "../../layers/archive/Periods.ts"
import { byteSize, counted } from "../../services/text/Wording.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as Table from "../text/Table.ts"
import * as BackupSource from "./BackupSource.ts"

const describeGap = ({ first, last }: Range): string =>
  first === last ? `revision ${first}` : `revisions ${first} to ${last}`

const toText = ({ damaged, gaps, location, objects, periods, sizeBytes }: ArchiveCheck.Report): string =>
  Table.format([
    ["history", location],
    ...(periods.length === 0 ? [["restorable", "nothing, because there is no intact snapshot"]] : []),
    ...periods.flatMap((period) => [
      ["restorable", Periods.describe(period)],
      ...gaps.filter(({ first }) => first === period.last + 1).map((gap) => ["gap", describeGap(gap)])
    ]),
    ...damaged.map(({ problem }) => ["damaged", problem]),
    ["objects", `${objects}, ${byteSize(sizeBytes)}`],
    ["checksums", damaged.length === 0 ? "ok" : `${damaged.length} wrong`]
  ])

const revisions = ({ first, last }: Range) => ({ firstRevision: first, lastRevision: last })

const toJson = (report: ArchiveCheck.Report) => ({
  ...report,
  periods: report.periods.map((period) => ({
    from: Periods.formatTime(period.fromMs),
    to: Periods.formatTime(period.toMs),
    ...revisions(period)
  })),
  gaps: report.gaps.map(revisions)
})

export const run = (location: string, isJson: boolean): Effect.Effect<void, CommandFailed> =>
  BackupSource.withArchive(location, (archive) =>
    Effect.gen(function*() {
      const reports = yield* ArchiveCheck.run(archive)
      const json = { location: archive.location, histories: reports.map(toJson) }
      yield* Console.log(isJson ? JSON.stringify(json) : reports.map(toText).join("\n\n"))
      const count = reports.reduce((sum, { damaged }) => sum + damaged.length, 0)
      if (count === 0) return
      const message = `${archive.location} has ${counted(count, "damaged object")}. The listed periods need ` +
        "none of them. Check the storage of the archive, and save a backup if the cluster still runs"
      return yield* new CommandFailed({ exitCode: failed, message, tag: "ArchiveError" })
    }))
