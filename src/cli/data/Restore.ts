/**
 * `titan snapshot status FILE` and `titan snapshot restore FILE`: inspect a backup, and create a
 * server of a new cluster from it. Neither talks to a server.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { resolve } from "node:path"
import * as Levels from "../../domain/Levels.ts"
import { termAt } from "../../domain/Numbering.ts"
import { summarize, type Summary } from "../../layers/kv/store/Summary.ts"
import { timelineLevel } from "../../layers/kv/v2/Messages.ts"
import * as ClusterSettings from "../../layers/server/ClusterSettings.ts"
import * as BackupFile from "../../layers/storage/BackupFile.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import * as RestoreFiles from "../../layers/storage/Restore.ts"
import { permissionProblem } from "../../layers/storage/wal/File.ts"
import { timeText } from "../../layers/wire/RestoredId.ts"
import { databaseOf } from "../../services/machine/MachineNames.ts"
import { listed, shellWord } from "../../services/text/Wording.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as ServerFlags from "../server/SettingFlags.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as StandardError from "../text/StandardError.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import { toFailed } from "./SnapshotSave.ts"
import * as WrongFileTypes from "./WrongFileTypes.ts"

const file = Argument.String("FILE").pipe(
  Argument.withDescription(
    "A file from titan snapshot save, or a .snapshot file of a data directory; - reads standard input"
  )
)

const print = (flags: { readonly json: boolean }, value: unknown, text: string) =>
  Console.log(flags.json ? JSON.stringify(value) : text)

/**
 * Reads the whole backup: verifies its checksum, and decodes every session and key like a server
 * that starts from it.
 */
const examine = Effect.fnUntraced(function*(path: string, spare?: string) {
  const name = path === "-" ? "standard input" : path
  const beginning = yield* WrongFileTypes.readFirstBytes(path)
  const backup = yield* Effect.mapError(BackupFile.open(path, spare), (error) => {
    const problem = error.reason === "Corrupt" ? WrongFileTypes.describeOtherFile(beginning) : undefined
    return problem === undefined
      ? toFailed("standard input")(error)
      : new CommandFailed({ exitCode: failed, message: `${name} is not a backup: ${problem}`, tag: error._tag })
  })
  const summary = yield* summarize(backup.content)
  if (!("problem" in summary)) return { backup, summary }
  return yield* new CommandFailed({
    exitCode: failed,
    message: `${name} is undamaged, but servers of this version cannot start from it: ${summary.problem}`,
    tag: "Unsupported"
  })
})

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

export const status = Command.make("status", { file, json: PlainFlag.json }, (flags) =>
  Effect.gen(function*() {
    const { backup, summary } = yield* examine(flags.file)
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
    yield* print(
      flags,
      { file: flags.file, clusterId: head.clusterId, ...what },
      Table.format(summaryRows(backup, summary))
    )
  }).pipe(Effect.scoped, Effect.catchTag("StorageError", (error) => Effect.fail(toFailed("standard input")(error)))))
  .pipe(
    Command.withDescription(
      "Read a backup completely and describe its content. Exit code 1: the file is damaged, is not a backup, or is from a later version; the error gives the position of the damage"
    )
  )

interface Flags {
  readonly file: string
  readonly id: string
  readonly peers: ReadonlyArray<string>
  readonly directory: string
  readonly skipRevisions: number
  readonly restoredAt: Option.Option<Date>
  readonly json: boolean
}

const dayMs = 86_400_000

/**
 * Returns the time of the restore, on which all servers must agree. A single server takes it from
 * its clock.
 */
const chooseTime = Effect.fnUntraced(function*({ restoredAt }: Flags, servers: number) {
  const nowMs = yield* Clock.currentTimeMillis
  if (Option.isNone(restoredAt)) return servers === 1 ? nowMs : undefined
  const timeMs = restoredAt.value.getTime()
  // With a later time, the cluster would use up revisions. With the time of an earlier restore, it
  // would repeat them.
  const isPossible = termAt(timeMs) > 0 && Math.abs(timeMs - nowMs) < dayMs
  return isPossible
    ? timeMs
    : yield* usageError(`--restored-at ${restoredAt.value.toISOString()}: expected the present time`)
})

/** Parses the flags like `serve`, so that both get the same cluster id. */
const parseCluster = ({ id, peers, skipRevisions }: Flags): Effect.Effect<ClusterSettings.Cluster, CommandFailed> => {
  if (skipRevisions < 0) {
    return Effect.fail(usageError(`--skip-revisions ${skipRevisions}: expected a whole number from 0`))
  }
  const isTls = peers.some((peer) => /=https:/i.test(peer))
  const parsed = ClusterSettings.parse({ id, listen: undefined, peers, cluster: "", join: [], isTls })
  return "problem" in parsed ? Effect.fail(usageError(parsed.problem)) : Effect.succeed(parsed.value)
}

/** Several servers can't agree on a time by themselves. */
const repetition = Effect.map(
  Clock.currentTimeMillis,
  (nowMs) =>
    `if a backup of this cluster has been restored before, fencing tokens, revisions and sessions can repeat. To avoid that, restore every server into an empty directory with the same time, such as --restored-at ${
      timeText(1000 * Math.floor(nowMs / 1000))
    }`
)

/** Returns the command that restores `id` into the same cluster. */
const commandFor = (id: string, { file, restoredAt, skipRevisions }: Flags, peers: string): string =>
  [
    `titan snapshot restore ${shellWord(file)}`,
    ...(Option.isNone(restoredAt) ? [] : [`--restored-at ${timeText(restoredAt.value.getTime())}`]),
    ...(skipRevisions === RestoreFiles.skippedIndicesDefault ? [] : [`--skip-revisions ${skipRevisions}`]),
    `--id ${id} --data-dir DIR ${peers}`
  ].join(" ")

const restore = Effect.fnUntraced(function*(flags: Flags) {
  const { id, urls } = yield* parseCluster(flags)
  const restoredAtMs = yield* chooseTime(flags, urls.size)
  const problem = permissionProblem() ?? DisposableFolders.problem(flags.directory, "--data-dir")
  if (problem !== undefined) return yield* usageError(problem)
  const { backup, summary } = yield* examine(flags.file, DisposableFolders.existingPart(resolve(flags.directory)))
  const { directory, identity, snapshot } = yield* RestoreFiles.restore(backup, {
    directory: flags.directory,
    nodeId: id,
    urls,
    skippedIndices: flags.skipRevisions,
    restoredAtMs,
    levelMin: summary.keys === null ? 0 : timelineLevel
  })
  const { clusterId } = identity
  const index = snapshot?.last.index ?? 0
  const others = [...urls.keys()].filter((one) => one !== id)
  const peers = Array.from(urls, ([one, url]) => `--peer ${one}=${url}`).join(" ")
  const state = summary.keys === null ? "state" : `${summary.keys} keys`
  const them = others.length === 0 ? "it" : "them all"
  const databases = (summary.machines ?? []).flatMap((machine) => databaseOf(machine) ?? [])
  const given = [peers, `--data-dir ${shellWord(directory)}`, ...databases.map((name) => `--database ${name}`)].join(
    " "
  )
  const start = summary.keys === null || (summary.machines ?? []).length > databases.length
    ? `Start your program as server ${id} in ${directory}, because the backup has the state of its own state machines. Its peers are ${
      Array.from(urls, ([one, url]) => `${one}=${url}`).join(" ")
    }`
    : `Start ${them}: titan serve --id ${id} ${given}`
  const text = [
    `${id} is a server of the new cluster ${clusterId}, in ${directory}, with the ${state} that cluster ${backup.head.clusterId} had at index ` +
    `${backup.snapshot.last.index}. Its first write gets a revision above ${index}.`,
    "",
    "Next:",
    ...(others.length === 0
      ? []
      : [
        `  Restore ${listed(others)} from the same file, each into its own directory:`,
        ...others.map((one) => `    ${commandFor(one, flags, peers)}`)
      ]),
    `  ${start}`,
    "  Give each server the other settings of the old ones too, such as those for TLS and tokens."
  ].join("\n")
  yield* print(flags, { directory, id, clusterId, voters: [...urls.keys()].toSorted(), index, ...summary }, text)
  if (restoredAtMs === undefined) yield* StandardError.warn(yield* repetition)
})

export const command = Command.make(
  "restore",
  {
    file,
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
      Flag.withDefault(RestoreFiles.skippedIndicesDefault),
      Flag.withDescription(
        "Number of revisions to skip before the next write, so that revisions that clients got after the backup are not reused. Use the same number for all " +
          "servers; default 1000000000"
      )
    ),
    restoredAt: Flag.Date("restored-at").pipe(
      Flag.optional,
      Flag.withDescription(
        "The present time, such as 2026-12-21T03:00:00Z, the same for all servers. Revisions and fencing tokens are then higher than those of every cluster that was restored before, even from the same backup; default for a single server: its clock"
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
    "Create a server of a new cluster from a backup. Run this for each server of the new cluster, with the same file, the same --peer flags and the same --restored-at, then start them. The new cluster refuses " +
      "servers of the old one"
  ),
  Command.withExamples([{
    command:
      "titan snapshot restore titan.snapshot --restored-at $time --id n1 --data-dir /var/lib/titan --peer n1=http://10.0.0.1:7101 --peer n2=http://10.0.0.2:7101 --peer n3=http://10.0.0.3:7101",
    description:
      "Create the first of three servers. Run time=$(date -u +%Y-%m-%dT%H:%M:%SZ) once before, and use the same time for all three"
  }])
)
