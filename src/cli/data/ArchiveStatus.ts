/**
 * `titan snapshot status LOCATION`: verifies an archive, and lists what it can restore. An archive
 * holds the snapshots and logs that servers have uploaded, in one folder (a "history") for each
 * cluster.
 */
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import type { Range } from "../../features/archive/formats/ObjectNames.ts"
import * as ArchiveCheck from "../../features/archive/reading/ArchiveCheck.ts"
import * as Periods from "../../features/archive/reading/Periods.ts"
import * as Provenance from "../../features/archive/reading/Provenance.ts"
import { byteSize, counted } from "../../services/text/Wording.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as Table from "../text/Table.ts"
import { withAllHistories } from "./OtherHistories.ts"

interface Report extends ArchiveCheck.Report {
  readonly origin: Provenance.Provenance
}

const toText = ({ damaged, gaps, location, objects, origin, periods, sizeBytes }: Report): string =>
  Table.format([
    ["history", location],
    ["origin", Provenance.describe(origin)],
    ...(periods.length === 0 ? [["restorable", "nothing, because there is no intact snapshot"]] : []),
    ...periods.flatMap((period) => [
      ["restorable", Periods.describe(period)],
      ...gaps.filter(({ first }) => first === period.last + 1).map((gap) => ["gap", Periods.describeRange(gap)])
    ]),
    ...damaged.map(({ problem }) => ["damaged", problem]),
    ["objects", `${objects}, ${byteSize(sizeBytes)}`],
    ["checksums", damaged.length === 0 ? "ok" : `${damaged.length} wrong`]
  ])

const revisions = ({ first, last }: Range) => ({ firstRevision: first, lastRevision: last })

const toJson = (report: Report) => ({
  ...report,
  periods: report.periods.map((period) => ({
    from: Periods.formatTime(period.fromMs),
    to: Periods.formatTime(period.toMs),
    ...revisions(period)
  })),
  gaps: report.gaps.map(revisions)
})

/** Returns the reason why a restore can't reach the last archived write, if there is one. */
const endProblem = ({ gaps, location, periods }: ArchiveCheck.Report): string | undefined => {
  const last = periods.at(-1)?.last
  const advice = "so check again. Otherwise save a backup if the cluster still runs"
  if (last === undefined) {
    return `${location} can't restore anything, because it has no snapshot. A server may still be uploading the ` +
      `first one, ${advice}`
  }
  const gap = gaps.find(({ first }) => first > last)
  return gap && `${location} can't restore ${Periods.describeRange(gap)}, because a log is missing. A server may be ` +
      `merging logs or uploading a snapshot right now, ${advice}`
}

export const run = (location: string, isJson: boolean): Effect.Effect<void, CommandFailed> =>
  withAllHistories(location, (archive) =>
    Effect.gen(function*() {
      const reports = yield* Effect.forEach(
        yield* ArchiveCheck.run(archive),
        (report) => Effect.map(Provenance.read(archive, report.history), (origin) => ({ ...report, origin }))
      )
      const json = { location: archive.location, histories: reports.map(toJson) }
      yield* Console.log(isJson ? JSON.stringify(json) : reports.map(toText).join("\n\n"))
      const count = reports.reduce((sum, { damaged }) => sum + damaged.length, 0)
      const latest = reports.at(-1)
      const message = count > 0
        ? `${archive.location} has ${counted(count, "damaged object")}. You can still restore the listed periods. ` +
          "Check the storage of the archive. If the cluster still runs, run titan snapshot upload once, so that " +
          "later moments need no damaged object. This check fails until damaged objects expire or you delete them"
        : latest && endProblem(latest)
      const problems = [message, ...reports.map(({ fork }) => fork)].filter((one) => one !== undefined)
      if (problems.length === 0) return
      return yield* new CommandFailed({ exitCode: failed, message: problems.join("\n"), tag: "ArchiveError" })
    }))
