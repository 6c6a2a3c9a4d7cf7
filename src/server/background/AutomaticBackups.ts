/**
 * Saves backups at an interval. Each server saves its own, so no machine has the only copy. A
 * backup that fails is logged and tried again, and never stops the server.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as Path from "node:path"
import * as BackupDirectory from "../../layers/storage/backups/BackupDirectory.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import * as Backup from "../../services/node/Backup.ts"
import { noQuery } from "../../services/node/reads/NoQuery.ts"
import * as Durations from "../../services/options/Durations.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import type { Backups } from "../../services/status/NodeStatus.ts"
import { Storage } from "../../services/Storage.ts"
import * as Backoff from "../../services/time/Backoff.ts"
import { bootMs } from "../../services/time/BootClock.ts"
import { invalid } from "../ServerError.ts"
import { type Complete, complete } from "../settings/ServerSettings.ts"
import type { Name } from "../settings/SettingNames.ts"

export interface Options extends Omit<BackupDirectory.Options, "identity"> {
  readonly everyMs: number
}

/** Returns the state of the backups, or `undefined` if this server saves none. */
export class AutomaticBackups
  extends Context.Service<AutomaticBackups, () => Backups | undefined>()("titan/layers/server/AutomaticBackups")
{}

const refuse = (problem: string): Effect.Effect<never, SettingsError> => Effect.fail(invalid(problem))

/**
 * Returns a problem if the directory for backups or the archive is inside the data directory, where
 * it would be lost together with the data, or in a folder that tools delete.
 */
export const placeProblem = (key: "backupDir" | "archive", values: Complete, name: Name): string | undefined => {
  const { directory: dataDirectory, [key]: directory = "" } = values
  return directory === "" || DisposableFolders.isWithin(dataDirectory, directory)
    ? `${name(key)} ${directory}: expected a directory outside of ${name("directory")} ${dataDirectory}, ` +
      "because the backups must outlast it"
    : DisposableFolders.problem(directory, name(key))
}

/** Reads the backup options from the server's settings. Returns `undefined` if backups are off. */
export const parse = (values: Complete, name: Name): Effect.Effect<Options | undefined, SettingsError> => {
  const { backupDir: directory, backupEvery, backupKeep: keep, directory: dataDirectory } = values
  if (directory === undefined) {
    // Without a directory, the other backup settings have no effect, so refuse them. Accept their
    // default values, because the output of --print-config lists the defaults, and must work as a
    // settings file.
    const idle = (["backupEvery", "backupKeep"] as const).find((key) => values[key] !== complete({})[key])
    return idle === undefined
      ? Effect.undefined
      : refuse(`${name(idle)} needs ${name("backupDir")}, the directory for the backups`)
  }
  const problem = placeProblem("backupDir", values, name)
  if (problem !== undefined) return refuse(problem)
  const everyMs = Durations.toMs(backupEvery)
  return everyMs >= 1000 && Number.isFinite(everyMs)
    ? Effect.succeed({ directory: Path.resolve(directory), dataDirectory: Path.resolve(dataDirectory), everyMs, keep })
    : refuse(`${name("backupEvery")} ${backupEvery}: expected a duration of at least 1s, such as 15min, 6h or 1d`)
}

/**
 * The backoff after failed backups. The pause grows because an attempt is costly: each one may take
 * a snapshot.
 */
const pauses: Backoff.Growth = { firstMs: 10_000, longestMs: 600_000 }

type Node = Pick<RaftNode["Service"], "read" | "takeSnapshot" | "openSnapshot">

/**
 * Saves a backup with every acknowledged write. While the cluster has no majority it waits, because
 * a copy of an outdated state must neither replace older backups nor count as fresh.
 */
const save = Effect.fnUntraced(function*(node: Node, place: BackupDirectory.Options) {
  yield* Effect.retry(node.read(noQuery, { consistency: "follower" }), Schedule.spaced("1 second"))
  const reader = yield* Backup.open(node)
  return yield* BackupDirectory.add(place, reader.snapshot.sizeBytes, Backup.bytesOf(reader))
}, Effect.scoped)

/** Saves backups until the scope closes. Returns a function that reports their state. */
export const run = Effect.fnUntraced(function*(
  node: Node,
  { everyMs, ...place }: Options & BackupDirectory.Options
): Effect.fn.Return<() => Backups, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  let latest: BackupDirectory.Verified | undefined
  let problem = ""
  let savedMs = bootMs(clock)
  let dueMs = -Infinity
  let failures = 0
  /**
   * Runs once at the server's start, and schedules the next backup from the time of the latest one
   * on disk. If every start saved a backup instead, a server in a crash loop would soon replace all
   * the older backups.
   */
  const resume = Effect.gen(function*() {
    latest = yield* BackupDirectory.findLatest(place)
    const ageMs = clock.currentTimeMillisUnsafe() - (latest?.timeMs ?? Infinity)
    // If the clock says that the latest backup is from the future, save a new one at once.
    if (ageMs >= 0) {
      savedMs = bootMs(clock) - ageMs
      dueMs = savedMs + everyMs
    }
    // Prune before the first save. This frees space if the operator has lowered the number of
    // backups to keep because the disk is full.
    yield* BackupDirectory.prune(place, latest)
  })
  const saveNext = Effect.gen(function*() {
    latest = yield* save(node, place)
    savedMs = bootMs(clock)
    dueMs = savedMs + everyMs
    yield* Effect.annotateLogs(Effect.logInfo("saved a backup"), { file: latest.path, bytes: latest.sizeBytes })
    yield* BackupDirectory.prune(place, latest)
    failures = 0
  })
  const report = (cause: Cause.Cause<unknown>) => {
    const pauseMs = Math.min(everyMs, Backoff.pauseMs(pauses, failures++))
    // If the backup was saved and only deleting old ones failed, the next is due at the usual time.
    dueMs = Math.max(dueMs, bootMs(clock) + pauseMs)
    problem = Cause.prettyErrors(cause).map(({ message, name }) => message || name).join("; ")
    return Effect.logError(`an automatic backup has failed; the server goes on, and tries again: ${problem}`)
  }
  const reported = Effect.catchCause((cause: Cause.Cause<unknown>) =>
    Cause.hasInterruptsOnly(cause) ? Effect.interrupt : report(cause)
  )
  const next = Effect.suspend(() => Effect.delay(reported(saveNext), Math.max(0, dueMs - bootMs(clock))))
  yield* reported(resume).pipe(
    Effect.andThen(Effect.forever(next)),
    Effect.annotateLogs({ node: place.identity.nodeId }),
    Effect.forkScoped
  )
  return () => ({
    everyMs,
    ageMs: Math.round(bootMs(clock) - savedMs),
    failures,
    ...(latest === undefined ? {} : { sizeBytes: latest.sizeBytes }),
    ...(failures === 0 ? {} : { problem })
  })
})

export const layer = (options: Options | undefined): Layer.Layer<AutomaticBackups, never, RaftNode | Storage> =>
  Layer.effect(
    AutomaticBackups,
    Effect.gen(function*() {
      if (options === undefined) return () => undefined
      return yield* run(yield* RaftNode, { ...options, identity: (yield* Storage).identity })
    })
  )
