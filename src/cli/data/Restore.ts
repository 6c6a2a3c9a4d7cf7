/**
 * `titan snapshot restore`: creates a server of a new cluster from a backup, or from a moment of an
 * archive. It talks to no server.
 */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Struct from "effect/Struct"
import { resolve } from "node:path"
import { termAt } from "../../domain/Numbering.ts"
import * as ArchiveReader from "../../features/archive/reading/ArchiveReader.ts"
import { formatTime } from "../../features/archive/reading/Periods.ts"
import { locationOf } from "../../features/archive/reading/RestorePlan.ts"
import * as UsedRevisions from "../../features/archive/reading/UsedRevisions.ts"
import * as RestoreFiles from "../../layers/storage/backups/Restore.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import * as MistypedPaths from "../../layers/storage/MistypedPaths.ts"
import { permissionProblem } from "../../layers/storage/wal/File.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import * as ClusterSettings from "../../server/settings/ClusterSettings.ts"
import { databaseOf } from "../../services/status/MachineStatus.ts"
import { listed, shellWord } from "../../services/text/Wording.ts"
import { firstLevel } from "../../support/Features.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as ServerFlags from "../server/SettingFlags.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as AheadOfClock from "./AheadOfClock.ts"
import * as ArchivedMachines from "./ArchivedMachines.ts"
import * as BackupSource from "./BackupSource.ts"
import * as Moment from "./Moment.ts"
import * as NewNumbers from "./NewNumbers.ts"
import { advisedArchive, archiveOf, warnOfForks, withAllHistories } from "./OtherHistories.ts"
import { toFailed } from "./SnapshotSave.ts"

interface Flags extends Moment.Flags {
  readonly file: string
  readonly id: string
  readonly peers: ReadonlyArray<string>
  readonly directory: string
  readonly skipRevisions: Option.Option<number>
  readonly aboveRevision: Option.Option<number>
  readonly restoredAt: Option.Option<Date>
  readonly json: boolean
}

const dayMs = 86_400_000

/**
 * Returns the time of the restore. It must be the same for all servers, because the new cluster's
 * first revision is derived from it.
 *
 * Without `--restored-at`, this machine's clock is used for a single server, and for a restore from
 * an archive, which prints that time in the commands for the other servers. Several servers that
 * are restored from a file need the flag, because each would get a different time.
 */
const chooseTime = Effect.fnUntraced(function*({ restoredAt }: Flags, mayUseClock: boolean) {
  const nowMs = yield* Clock.currentTimeMillis
  if (Option.isNone(restoredAt)) {
    return mayUseClock ? nowMs : yield* usageError(
      "--restored-at is missing; without it, fencing tokens and revisions could repeat. Use this one value on all " +
        `servers, even if they suggest another: --restored-at ${timeText(nowMs - nowMs % 1000)}`
    )
  }
  const timeMs = restoredAt.value.getTime()
  // The first revision follows from this time. A time far in the future would waste revisions, and
  // the time of an earlier restore would repeat that cluster's revisions.
  const isPossible = termAt(timeMs) > 0 && Math.abs(timeMs - nowMs) < dayMs
  return isPossible
    ? timeMs
    : yield* usageError(`--restored-at ${restoredAt.value.toISOString()}: expected the present time`)
})

/**
 * Parses `--id` and `--peer` as `titan serve` does, so that both commands get the same cluster id.
 */
const parseCluster = ({ id, peers, skipRevisions }: Flags): Effect.Effect<ClusterSettings.Cluster, CommandFailed> => {
  if (Option.isSome(skipRevisions) && skipRevisions.value < 0) {
    return Effect.fail(usageError(`--skip-revisions ${skipRevisions.value}: expected a whole number from 0`))
  }
  const isTls = peers.some((peer) => /=https:/i.test(peer))
  const parsed = ClusterSettings.parse({ id, listen: undefined, peers, cluster: "", join: [], isTls })
  return "problem" in parsed ? Effect.fail(usageError(parsed.problem)) : Effect.succeed(parsed.value)
}

/** Returns the command line that restores the server `id` into the same new cluster. */
const commandFor = (
  id: string,
  { skippedIndices, source }: Restored,
  { restoredAtMs, skipRevisions }: Target,
  peers: string
): string =>
  [
    `titan snapshot restore ${source.arguments}`,
    `--restored-at ${timeText(restoredAtMs)}`,
    `--id ${id} --data-dir DIR ${peers}`,
    // All servers must skip the same number of revisions, so print `--skip-revisions` unless the
    // number is the fixed default. If each server computed the number itself, another version of
    // Titan or a changed archive could give a different result.
    ...(source.kind === "file" && Option.isNone(skipRevisions) && skippedIndices === RestoreFiles.skippedIndicesDefault
      ? []
      : [`--skip-revisions ${skippedIndices}`])
  ].join(" ")

interface Target extends Omit<RestoreFiles.Options, "levelMin" | "skippedIndices"> {
  readonly skipRevisions: Option.Option<number>
  readonly aboveRevision: Option.Option<number>
}

/**
 * Returns the number of revisions that the restored cluster skips, so that it doesn't repeat those
 * of earlier clusters. `used` has the highest revision of each cluster in the archive.
 */
const chooseSkip = (
  { head, log, snapshot }: RestoreFiles.Source,
  { aboveRevision, restoredAtMs, skipRevisions }: Target,
  used: ReadonlyArray<UsedRevisions.Used>
): Effect.Effect<number, CommandFailed> => {
  const source = { clusterId: head.clusterId, last: (log ?? snapshot).last }
  const toPass = Option.isSome(aboveRevision) ? Succession.above(aboveRevision.value) - source.last.index : 0
  if (Option.isSome(skipRevisions)) return Effect.succeed(Math.max(skipRevisions.value, toPass))
  const forSource = RestoreFiles.toSkip(source, restoredAtMs)
  return forSource === undefined && Option.isNone(aboveRevision)
    ? Effect.fail(usageError(Succession.describeWrongTime(source, restoredAtMs)))
    : Effect.succeed(Math.max(forSource ?? 0, toPass, UsedRevisions.toSkip(used, source.last.index, restoredAtMs)))
}

const create = Effect.fnUntraced(function*(
  source: RestoreFiles.Source,
  target: Target,
  hasStore: boolean,
  skippedIndices: number
) {
  const levelMin = hasStore ? firstLevel.timelines : 0
  const { directory, identity, snapshot } = yield* RestoreFiles.restore(source, { ...target, skippedIndices, levelMin })
  return { directory, clusterId: identity.clusterId, index: snapshot?.last.index ?? 0, skippedIndices }
})

/** The result of a restore, as the output needs it. */
interface Restored {
  readonly directory: string
  readonly clusterId: string
  readonly index: number
  readonly skippedIndices: number
  readonly hasStore: boolean
  readonly machines: ReadonlyArray<string>
  /** Describes the restored state, to follow the words "with the" in the output. */
  readonly state: string
  /**
   * The arguments that restore the same state on the other servers. `kind` completes the advice
   * "from the same …".
   */
  readonly source: { readonly kind: "file" | "revision"; readonly arguments: string }
  /**
   * The location of the history (one cluster's folder in an archive) that was restored. `archive`
   * below is the location to recommend as `--archive` for the new cluster.
   */
  readonly history?: string
  readonly archive?: string | undefined
  readonly needsReplay: boolean
  readonly json: object
}

const fromFile = Effect.fnUntraced(function*({ directory, file }: Flags, target: Target) {
  const { backup, summary } = yield* BackupSource.examine(file, DisposableFolders.existingPart(resolve(directory)))
  const hasStore = summary.keys !== null
  const hasOwnMachines = summary.machines?.some((machine) => databaseOf(machine) === undefined) === true
  const what = hasStore && !hasOwnMachines ? `${summary.keys} keys` : "state"
  return {
    ...yield* create(backup, target, hasStore, yield* chooseSkip(backup, target, [])),
    hasStore,
    machines: summary.machines ?? [],
    state: `${what} that cluster ${backup.head.clusterId} had at index ${backup.snapshot.last.index}`,
    source: { kind: "file", arguments: shellWord(file) },
    needsReplay: false,
    json: summary
  } satisfies Restored
})

/**
 * Lists the revisions that each cluster in the archive has used. Each cluster has its own folder
 * there, called a history. A failure only causes a warning, because the S3 access key may be
 * limited to one history, and that must not prevent a restore.
 */
const usedRevisions = (location: string): Effect.Effect<ReadonlyArray<UsedRevisions.Used>> =>
  Effect.catch(BackupSource.withArchive(location, UsedRevisions.list), ({ message }) =>
    Effect.as(
      StandardError.warn(
        `could not list all histories of ${location}: ${message}. The servers compare their revisions with ` +
          "their archive at their first start, and wait until they can list it"
      ),
      []
    ))

const describeRepeat = ({ history, last }: UsedRevisions.Used, location: string): string =>
  `${locationOf(location, history)} has reached revision ${last}, so the new cluster will refuse to start with this ` +
  "archive. If it replaces that one, restore all its servers again, the first without --restored-at and --skip-revisions"

const fromArchive = ({ file }: Flags, moment: ArchiveReader.Moment, target: Target) =>
  withAllHistories(file, (archive) =>
    ArchiveReader.read(
      archive,
      moment,
      Effect.fnUntraced(function*(opened) {
        const { hasStore, machines, source } = yield* ArchivedMachines.observe(opened)
        const revision = opened.log.last.index
        const whole = archiveOf(archive.location, opened) ?? archive.location
        const used = yield* usedRevisions(whole)
        const created = yield* create(source, target, hasStore, yield* chooseSkip(source, target, used))
        const above = UsedRevisions.findAbove(used, created.clusterId, created.index)
        if (above !== undefined) yield* StandardError.warn(describeRepeat(above, whole))
        yield* warnOfForks(archive.location, moment, opened)
        for (const damage of opened.damage()) yield* StandardError.warn(`${damage}. The restore did not need it`)
        const location = locationOf(archive.location, opened.history)
        const time = formatTime(opened.timeMs)
        return {
          ...created,
          hasStore,
          machines: machines(),
          state: `state that cluster ${opened.head.clusterId} had at revision ${revision}, as of ${time}`,
          source: { kind: "revision", arguments: `${shellWord(location)} --at-revision ${revision}` },
          history: location,
          archive: advisedArchive(archive.location, opened, used),
          needsReplay: revision > opened.snapshot.last.index,
          json: { machines: machines(), archive: { location, revision, time } }
        } satisfies Restored
      })
    ))

const describe = (restored: Restored, target: Target): string => {
  const { nodeId: id, urls } = target
  const { archive, clusterId, directory, hasStore, history, index, machines, needsReplay, source, state } = restored
  const others = [...urls.keys()].filter((one) => one !== id)
  const members = Array.from(urls, ([one, url]) => `${one}=${url}`)
  const peers = members.map((member) => `--peer ${member}`).join(" ")
  const databases = machines.flatMap((machine) => databaseOf(machine) ?? [])
  const given = [
    `--id ${id}`,
    peers,
    `--data-dir ${shellWord(directory)}`,
    ...databases.map((name) => `--database ${name}`)
  ]
  if (archive !== undefined) given.push(`--archive ${shellWord(archive)}`)
  const which = others.length === 0 ? "it" : `each server with its own --id and --data-dir. For ${id}`
  const start = !hasStore || machines.length > databases.length
    ? `Start your program as server ${id} in ${directory}, because the ${
      source.kind === "file" ? "backup" : "archive"
    } has the state of its own state machines. Its peers are ${members.join(",")}${
      archive === undefined ? "" : `, and its archive is ${archive}`
    }`
    : `Start ${which}: ${["titan serve", ...given].join(" ")}`
  return [
    `${id} is a server of the new cluster ${clusterId}, in ${directory}, with the ${state}. ` +
    `Its first write gets a revision above ${index}.`,
    ...(history === undefined ? [] : [`The state comes from the history ${history}.`]),
    ...(hasStore ? [NewNumbers.ofCounters] : []),
    "",
    "Next:",
    ...(others.length === 0 ? [] : [
      `  Restore ${
        listed(others)
      } from the same ${source.kind} and with the same --restored-at, each into its own directory:`,
      ...others.map((one) => `    ${commandFor(one, restored, target, peers)}`)
    ]),
    `  ${start}`,
    ...(needsReplay ? ["  At its first start, a server replays the archived log before it answers."] : []),
    ...(archive === undefined ? [] : ["  If this is only a copy for tests, give it another archive or none."]),
    "  Give each server the other settings of the old ones too, such as those for TLS and tokens."
  ].join("\n")
}

const restore = Effect.fnUntraced(function*(flags: Flags) {
  const { id, urls } = yield* parseCluster(flags)
  const moment = yield* Moment.parse(flags)
  const momentFlag = Moment.givenFlag(flags)
  const kind = yield* BackupSource.kindOf(flags.file)
  if (kind === "file" && momentFlag !== undefined) {
    return yield* usageError(
      `${momentFlag} needs an archive, because a backup has only one state. Leave it out, or name the directory or ` +
        "s3:// location that the servers have as --archive"
    )
  }
  const restoredAtMs = yield* chooseTime(flags, urls.size === 1 || kind !== "file")
  const problem = permissionProblem() ?? MistypedPaths.problemOf("--data-dir", flags.directory)
    ?? DisposableFolders.problem(flags.directory, "--data-dir")
  if (problem !== undefined) return yield* usageError(problem)
  const target = {
    ...Struct.pick(flags, ["directory", "skipRevisions", "aboveRevision"]),
    nodeId: id,
    urls,
    restoredAtMs
  }
  const restored: Restored = kind === "archive" || momentFlag !== undefined
    ? yield* fromArchive(flags, moment, target)
    : yield* fromFile(flags, target)
  const { clusterId, directory, index, skippedIndices: skipRevisions } = restored
  const restoredAt = timeText(restoredAtMs)
  const voters = [...urls.keys()].toSorted()
  const json = { directory, id, clusterId, voters, index, restoredAt, skipRevisions, ...restored.json }
  yield* Console.log(flags.json ? JSON.stringify(json) : describe(restored, target))
  if (urls.size > 1 && Moment.isRelative(flags)) {
    yield* StandardError.warn(
      `this --at means another time on each run, so restore the other servers from ${restored.source.arguments}`
    )
  }
  yield* AheadOfClock.advise(index)
})

export const command = Command.make(
  "restore",
  {
    file: BackupSource.argument,
    ...Moment.flags,
    directory: ServerFlags.given.directory.pipe(
      Flag.withDescription(
        "Data directory of the new server, which must not exist yet, or be empty except for hidden files (TITAN_DATA_DIR)"
      )
    ),
    id: ServerFlags.given.id,
    peers: ServerFlags.given.peers.pipe(
      Flag.withDescription(
        "ID=URL of a server of the new cluster; repeat it for every server, including this one, and use the same list on all of them (TITAN_PEERS, separated by commas)"
      )
    ),
    skipRevisions: WholeNumber.flag("skip-revisions").pipe(
      Flag.optional,
      Flag.withDescription(
        "Number of revisions to skip before the next write, so that revisions that clients got after the backup are not reused. Use the same number for all " +
          "servers; default 1000000000, or as many as it takes to pass earlier restores of the same cluster, and all histories of the archive"
      )
    ),
    aboveRevision: NewNumbers.aboveRevision,
    restoredAt: Flag.Date("restored-at").pipe(
      Flag.optional,
      Flag.withDescription(
        "The present time, such as 2026-12-21T03:00:00Z, the same for all servers. Revisions and fencing tokens are then higher than those of earlier restores, even of the same backup. Required to restore several servers from a file; default for a single server, and for the first one from an archive: this machine's clock"
      )
    ),
    json: PlainFlag.json
  },
  (flags) =>
    restore(flags).pipe(
      Effect.scoped,
      Effect.catchTag("StorageError", (error) => Effect.fail(toFailed("standard input")(error)))
    )
).pipe(
  Command.withDescription(
    "Create a server of a new cluster from a backup, or from any moment of an archive. Run this for each server of the new cluster, with the same file or --at-revision, the same --peer flags and the same --restored-at, then start them. The new cluster refuses " +
      "servers of the old one"
  ),
  Command.withExamples([{
    command:
      "titan snapshot restore titan.snapshot --restored-at $time --id n1 --data-dir /var/lib/titan --peer n1=http://10.0.0.1:7101 --peer n2=http://10.0.0.2:7101 --peer n3=http://10.0.0.3:7101",
    description:
      "Create the first of three servers. Run time=$(date -u +%Y-%m-%dT%H:%M:%SZ) once before, and use the same time for all three"
  }, {
    command:
      "titan snapshot restore s3://bucket/titan --at 2026-12-29T14:03:07Z --id n1 --data-dir /var/lib/titan --peer n1=http://10.0.0.1:7101",
    description: "Create a single server with the state of this time. S3 needs the usual AWS_* variables"
  }])
)
