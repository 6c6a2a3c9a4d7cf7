/**
 * Opens the data of every release with this version. A release stores the data while a member is
 * down, and its servers are killed while the leader has an uncommitted write.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { levelMin } from "../../src/support/Features.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { type Application, type Opened, tailText } from "./old-data/Application.ts"
import { application as journal } from "./old-data/journal.ts"
import { processOf } from "./old-data/processOf.ts"
import { application as shop } from "./old-data/shop.ts"
import { application as till } from "./old-data/till.ts"
import { build, current, latest, type Release, releaseOf, releases } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const { eventually, leading, reachLevel } = VersionedCluster

interface Origin {
  readonly application: Application<unknown>
  readonly release: Release
  /** If true, the latest release takes over after the first batch, and holds the level. */
  readonly isHeld?: boolean
  /** If true, the two servers without the uncommitted write start first. */
  readonly losesTail?: boolean
  /** If true, the release can't save a backup, because only its store has that route. */
  readonly lacksBackups?: boolean
}

const origins: ReadonlyArray<Origin> = [
  ...releases.map((release) => ({ application: shop, release })),
  { application: shop, release: releaseOf(6), isHeld: true, losesTail: true },
  { application: journal, release: releaseOf(1), lacksBackups: true },
  { application: journal, release: releaseOf(8), isHeld: true },
  { application: journal, release: releaseOf(5), losesTail: true },
  { application: till, release: releaseOf(8) }
]

const all = [0, 1, 2]

const hasTailIn = (directory: string): boolean =>
  readdirSync(directory).some((name) => name.endsWith(".wal") && readFileSync(join(directory, name)).includes(tailText))

/** Saves the bytes that `titan snapshot save` would write, without starting another process. */
const saveBackup = (leader: string, path: string) =>
  Effect.promise(async () => {
    const response = await fetch(`${leader}/v1/snapshot?consistency=stale`)
    assert.isTrue(response.ok)
    writeFileSync(path, await response.bytes())
  })

/** Waits until the archive has every entry that is committed now. */
const untilArchived = (urls: ReadonlyArray<string>) =>
  Effect.flatMap(
    leading(urls),
    ({ commitIndex }) => eventually(leading(urls), ({ archive }) => (archive?.index ?? 0) >= commitIndex)
  )

/** Lets the release store its data, and kills all its processes. */
const store = Effect.fnUntraced(function*(origin: Origin, folder: string) {
  const { application, isHeld = false, lacksBackups = false, release } = origin
  const last = isHeld ? latest : release
  yield* Effect.forEach([release, last], build)
  const archive = release.level >= 5 ? join(folder, "archive") : undefined
  const archiving = archive === undefined ? [] : ["--archive", archive]
  const cluster = yield* VersionedCluster.make([release, release, release], {
    // The leader must stay until it has the tail.
    firstFlags: [...Titan.patient, ...archiving],
    processOf: processOf(application)
  })
  yield* reachLevel(cluster.urls, application.levelOf(release))
  const client = yield* Titan.start(["store", ...cluster.urls], processOf(application)(release))
  const receiptOf = (batch: string) => {
    const line = new RegExp(`stored ${batch} (.*)\n`)
    return Effect.map(client.printed(line), (output): unknown => JSON.parse(line.exec(output)?.[1] ?? ""))
  }
  const first = yield* receiptOf("first")
  if (isHeld) {
    yield* cluster.killAll
    yield* cluster.startAll(all, last, "--hold-upgrades", ...Titan.patient, ...archiving)
  }

  // The leader has the first batch in a snapshot, and the follower in its log.
  const leader = yield* cluster.leader
  const follower = (leader + 1) % 3
  const absent = (leader + 2) % 3
  yield* cluster.takeSnapshots(leader)
  yield* cluster.stop(absent, "SIGKILL")
  client.process.kill("SIGUSR2")
  const receipts = [first, yield* receiptOf("second")]
  const urls = cluster.urls.filter((_, i) => i !== absent)
  const backup = lacksBackups ? undefined : join(folder, "backup.snapshot")
  if (backup !== undefined) yield* saveBackup(cluster.urls[leader] ?? "", backup)
  if (archive !== undefined) yield* untilArchived(urls)
  yield* reachLevel(urls, application.levelOf(release))

  yield* cluster.stop(follower, "SIGKILL")
  client.process.kill("SIGHUP")
  yield* eventually(Effect.sync(() => hasTailIn(cluster.directoryOf(leader))), Boolean)
  client.process.kill("SIGKILL")
  yield* cluster.stop(leader, "SIGKILL")
  return { absent, archive, archiving, backup, cluster, follower, last, leader, receipts }
})

const open = Effect.fnUntraced(function*(origin: Origin) {
  const { application, losesTail = false, release } = origin
  const folder = yield* temporaryDirectory
  const { absent, archive, archiving, backup, cluster, follower, last, leader, receipts } = yield* store(origin, folder)
  const check = (what: string, opened: Omit<Opened<unknown>, "receipts" | "release">) =>
    Effect.promise(() => application.check(current, { ...opened, receipts, release })).pipe(
      Effect.timeoutOrElse({ duration: "90 seconds", orElse: () => Effect.die("the check hangs") }),
      Effect.tapCause(() => Effect.logError(`the check of ${what} has failed`))
    )

  const checkRestored = Effect.fnUntraced(function*(what: string, source: string, hasTail: boolean) {
    const url = `http://127.0.0.1:${yield* Titan.freePorts(1)}`
    const flags = ["--id", "n1", "--data-dir", join(folder, what), "--peer", `n1=${url}`]
    yield* VersionedCluster.titan("snapshot", "restore", source, ...flags)
    const server = yield* Titan.start(["serve", ...flags], processOf(application)(current))
    yield* server.printed(VersionedCluster.isReady)
    yield* check(what, { endpoints: [url], hasTail, isRestored: true })
  }, Effect.scoped)

  if (backup !== undefined) yield* checkRestored("the backup", backup, false)
  if (archive !== undefined) yield* checkRestored("the archive", archive, false)

  // The absent member has the shortest log, so the other server leads.
  const [first, third] = losesTail ? [follower, leader] : [leader, follower]
  yield* cluster.startAll([first, absent], current, ...archiving)
  yield* reachLevel(cluster.urls.filter((_, i) => i !== third), levelMin)
  yield* cluster.start(third, current, ...archiving)
  yield* reachLevel(cluster.urls, current.level)
  if (archive !== undefined && release.level < levelMin) {
    yield* untilArchived(cluster.urls)
    yield* checkRestored("the continued archive", archive, !losesTail)
  }
  yield* cluster.lead(losesTail ? leader : absent)
  yield* check("the directories", { endpoints: cluster.urls, hasTail: !losesTail, isRestored: false })
  yield* cluster.assertCompared

  yield* cluster.killAll
  const refused = yield* (yield* cluster.launch(leader, last)).ended
  assert.strictEqual(refused.code, 1)
  assert.match(refused.stdout + refused.stderr, /has format version \d|supports only level \d/)
}, Effect.scoped)

describeWith(["the git history", "Node 24"], "directories, backups and archives open whole", () => {
  for (const origin of origins) {
    const { application, isHeld, release } = origin
    const source = isHeld ? `${latest.name}, held at level ${release.level}` : release.name
    it.live(`for the ${application.name} of ${source}`, () => open(origin), 300_000)
  }
})
