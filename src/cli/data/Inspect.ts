/**
 * `titan inspect log|snapshot|meta DIR`: shows the content of a data directory. It only reads
 * files. If a file is damaged, it reports the damage and goes on with the data after it.
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import { statSync } from "node:fs"
import * as Path from "node:path"
import { type Entry, sizeBytes } from "../../domain/Entry.ts"
import * as Levels from "../../domain/Levels.ts"
import { summarize } from "../../layers/kv/store/Summary.ts"
import * as BackupFile from "../../layers/storage/backups/BackupFile.ts"
import * as DisksFile from "../../layers/storage/DisksFile.ts"
import * as File from "../../layers/storage/wal/File.ts"
import * as Inspection from "../../layers/storage/wal/Inspection.ts"
import { commandsIn } from "../../services/machine/interface/EntryCommand.ts"
import { isPack } from "../../services/machine/interface/Packs.ts"
import { timeIn } from "../../services/node/own-entries/BatchTimes.ts"
import type { StorageError } from "../../services/Storage.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import { describeCommand, type Described } from "./LoggedCommand.ts"

interface Flags {
  readonly directory: string
  readonly json: boolean
}

const directory = Argument.String("DIR").pipe(
  Argument.withDescription("Data directory of a server, or a copy of it")
)

type Damage = Omit<Inspection.Damage, "at"> & { readonly at: number | undefined }

/** Prints what was found, then the damage. Fails if there is any. */
const report = Effect.fnUntraced(function*(
  flags: Flags,
  found: Readonly<Record<string, unknown>>,
  text: string,
  damages: ReadonlyArray<Damage>
) {
  const damage = damages.map(({ at, path, problem }) => ({ file: Path.basename(path), at: at ?? null, problem }))
  const lines = damage.map(({ at, file, problem }) =>
    `DAMAGED: ${file}${at === null ? "" : ` at byte ${at}`}: ${problem}`
  )
  yield* Console.log(flags.json ? JSON.stringify({ ...found, damage }) : [text, ...lines].join("\n"))
  if (damage.length === 0) return
  const message = `${flags.directory} is damaged: ${damage.length === 1 ? "one place" : `${damage.length} places`}`
  return yield* new CommandFailed({ exitCode: failed, message, tag: "Corrupt" })
})

const mustExist = Effect.fnUntraced(function*(path: string) {
  const found = statSync(path, { throwIfNoEntry: false })
  if (found === undefined) {
    return yield* new CommandFailed({ exitCode: failed, message: `${path} does not exist`, tag: "NotFound" })
  }
  if (found.isDirectory()) return
  return yield* usageError(
    `${path} is a file, not a data directory; to read a single snapshot, use titan snapshot status`
  )
})

const readLog = Effect.fnUntraced(function*(path: string, range: Inspection.Range) {
  yield* mustExist(path)
  const log = yield* Inspection.inspect(path, range)
  if (log.segments.length > 0) return log
  return yield* new CommandFailed({ exitCode: failed, message: `${path} contains no server log`, tag: "NotFound" })
})

const describePack = (entry: Entry): Described => {
  const parts = commandsIn(entry).map(({ command, index }) => Object.assign(describeCommand(command), { index }))
  return {
    json: { pack: parts.map(({ index, json }) => ({ index, command: json })) },
    text: `a pack of ${parts.map(({ index, text }) => `${index}: ${text}`).join("; ") || "no commands"}`
  }
}

const describePayload = (entry: Entry): Described => {
  const { payload } = entry
  const timeMs = timeIn(payload)
  if (timeMs !== undefined) return { json: { timeMs }, text: `the time is ${new Date(timeMs).toISOString()}` }
  switch (payload._tag) {
    case "Noop":
      return { json: {}, text: "" }
    case "Command": {
      const { json, text } = describeCommand(payload.bytes)
      return { json: { command: json }, text }
    }
    case "SessionCommand": {
      const { sequence, session } = payload.sequenced
      const { json, text } = isPack(payload.bytes) ? describePack(entry) : describeCommand(payload.bytes)
      return { json: { command: json, session, sequence }, text: `${text} (session ${session}, number ${sequence})` }
    }
    case "Configuration": {
      const { joining, learners, outgoing, voters } = payload.configuration
      const lists = Object.entries({ voters, learners, joining, outgoing }).filter(([, ids]) => ids.length > 0)
      return {
        json: {
          configuration: { ...payload.configuration, addresses: Object.fromEntries(payload.configuration.addresses) }
        },
        text: lists.map(([name, ids]) => `${name} ${ids.join(" ")}`).join(", ")
      }
    }
    case "OpenSession": {
      const { owner, timeoutMs } = payload
      const text = `expires after ${timeoutMs} ms without use`
      return owner === undefined
        ? { json: { timeoutMs }, text }
        : { json: { timeoutMs, owner }, text: `belongs to the token ${owner}, ${text}` }
    }
    case "Level":
      return {
        json: { level: Levels.ofMachine(payload.level) },
        text: `raises the feature level to ${Levels.describe(payload.level)}`
      }
    default:
      return payload satisfies never
  }
}

const toJson = (entry: Entry) => {
  const { index, payload: { _tag: kind }, term } = entry
  return { index, term, kind, bytes: sizeBytes(entry), ...describePayload(entry).json }
}

const failing = <A, R>(effect: Effect.Effect<A, CommandFailed | StorageError, R>): Effect.Effect<A, CommandFailed, R> =>
  Effect.catchTag(
    effect,
    "StorageError",
    ({ _tag, message }) => Effect.fail(new CommandFailed({ exitCode: failed, message, tag: _tag }))
  )

const log = Command.make("log", {
  directory,
  from: WholeNumber.flag("from").pipe(Flag.withDefault(1), Flag.withDescription("First index; default 1")),
  to: WholeNumber.flag("to").pipe(
    Flag.withDefault(Number.MAX_SAFE_INTEGER),
    Flag.withDescription("Last index; default: the end of the log")
  ),
  limit: WholeNumber.flag("limit").pipe(
    Flag.withDefault(1000),
    Flag.withDescription("Maximum number of entries; default 1000")
  ),
  json: PlainFlag.json
}, (flags) =>
  failing(Effect.gen(function*() {
    const { from, limit, to } = flags
    if (from < 0 || to < from || limit < 1) {
      return yield* usageError(`--from ${from} --to ${to} --limit ${limit}: expected a range and at least one entry`)
    }
    const { damages, entries, prev, segments } = yield* readLog(flags.directory, { from, to })
    const some = entries.slice(0, limit)
    const next = entries[limit]?.index
    const torn = segments.flatMap(({ path, tornAt }) =>
      tornAt === undefined
        ? []
        : [`${Path.basename(path)} ends at byte ${tornAt} in an incomplete record, as after a crash`]
    )
    const rows = some.map((entry): Table.Row => ({
      cells: [`${entry.index}`, `${entry.term}`, entry.payload._tag, `${sizeBytes(entry)}`],
      text: describePayload(entry).text
    }))
    const text = [
      Table.formatRows(["INDEX", "TERM", "KIND", "BYTES"], rows),
      ...(next === undefined ? [] : [`more entries: --from ${next}`]),
      ...torn
    ].join("\n")
    yield* report(
      flags,
      { beginsAfter: prev ?? null, entries: some.map(toJson), next: next ?? null, torn },
      text,
      damages
    )
  }))).pipe(
    Command.withDescription(
      "Print the log entries on disk, and decode the commands of the key-value store"
    )
  )

const meta = Command.make("meta", { directory, json: PlainFlag.json }, (flags) =>
  failing(Effect.gen(function*() {
    const { configuration, damages, identity, movesTo, prev, segments, votes } = yield* readLog(flags.directory, {
      from: 1,
      to: 0
    })
    const disks = yield* Effect.result(DisksFile.read(flags.directory, identity))
    const known = disks._tag === "Success" ? Object.fromEntries(disks.success.disks) : {}
    const lost = disks._tag === "Success"
      ? []
      : [{ path: disks.failure.path, at: undefined, problem: disks.failure.message }]
    const latest = votes.at(-1)
    const lines = [
      ["cluster", identity?.clusterId ?? "-"],
      ["server", identity?.nodeId ?? "-"],
      ["disk", identity?.diskId ?? "-"],
      ["term", `${latest?.term ?? 0}`],
      ["voted for", latest?.votedFor ?? "nobody"],
      ["log begins after", `${prev?.index ?? 0}`],
      ...(movesTo === undefined ? [] : [["log moves to", `${movesTo}, when the recovered server starts`]]),
      ["voters there", configuration?.voters.join(" ") ?? "-"],
      ["other disks", Object.entries(known).map(([id, disk]) => `${id}=${disk}`).join(" ")]
    ]
    const files = segments.map((
      { endsAt, firstSequence, lastSequence, path, sizeBytes }
    ) => [Path.basename(path), `${firstSequence}`, `${lastSequence}`, `${endsAt}`, `${sizeBytes}`])
    const terms = votes.slice(-10).map((
      { sequence, term, votedFor }
    ) => [`${term}`, votedFor ?? "nobody", `${sequence}`])
    const text = [
      Table.format(lines),
      Table.format([["FILE", "FIRST RECORD", "LAST", "ENDS AT BYTE", "OF"], ...files]),
      Table.format([["TERM", "VOTED FOR", "IN RECORD"], ...terms])
    ].join("\n\n")
    const found = {
      identity: identity ?? null,
      beginsAfter: prev ?? null,
      movesTo: movesTo ?? null,
      voters: configuration?.voters ?? [],
      disks: known,
      votes: votes.map(({ sequence, term, votedFor }) => ({ term, votedFor: votedFor ?? null, record: sequence })),
      segments: segments.map(({ endsAt, firstSequence, lastSequence, path, sizeBytes, tornAt }) => ({
        file: Path.basename(path),
        firstRecord: firstSequence,
        lastRecord: lastSequence,
        endsAt,
        sizeBytes,
        tornAt: tornAt ?? null
      }))
    }
    yield* report(flags, found, text, [...damages, ...lost])
  }))).pipe(
    Command.withDescription(
      "Print the server's identity, terms, votes and log files, and the disk ids that it knows of other servers"
    )
  )

/**
 * Returns the metadata of a snapshot, with its revision and its numbers of keys and sessions. These
 * three are null if the content can't be read as the key-value store's.
 */
const snapshotAt = (path: string) =>
  Effect.scoped(Effect.gen(function*() {
    const { content, head: { clusterId, level, takenBy }, snapshot: { last, sizeBytes } } = yield* BackupFile.open(path)
    const summary = yield* summarize(content)
    const held = "problem" in summary ? { keys: null, revision: null, sessions: null } : summary
    return {
      file: Path.basename(path),
      ...last,
      sizeBytes,
      clusterId,
      takenBy,
      level: Levels.ofMachine(level?.level),
      ...held
    }
  }))

const snapshotsIn = (folder: string): Effect.Effect<ReadonlyArray<string>, StorageError> =>
  Effect.map(File.list(folder), (names) => names.filter((name) => /\.(?:snapshot|received)$/.test(name)))

/**
 * The maximum number of passes over all snapshots. A running server may delete or replace a
 * snapshot while this command reads it. That looks like damage, so the command starts over.
 */
const attemptsMax = 3

/**
 * Returns a snapshot file's inode and modification time, to detect that the file was replaced. A
 * server writes a new file of the same name when it moves or repairs the stored pages that the
 * snapshot refers to.
 */
const versionOf = (path: string): Effect.Effect<string | undefined> =>
  Effect.try(() => statSync(path)).pipe(
    Effect.map(({ ino, mtimeMs }) => `${ino} ${mtimeMs}`),
    Effect.orElseSucceed(() => undefined)
  )

const readSnapshots = Effect.fnUntraced(function*(folder: string) {
  for (let attempt = 1;; attempt++) {
    const damages: Array<Damage> = []
    const found: Array<Effect.Success<ReturnType<typeof snapshotAt>>> = []
    let isReplaced = false
    for (const name of yield* snapshotsIn(folder)) {
      const path = Path.join(folder, name)
      const version = yield* versionOf(path)
      const one = yield* Effect.result(snapshotAt(path))
      isReplaced ||= one._tag === "Failure" && (version === undefined || version !== (yield* versionOf(path)))
      if (one._tag === "Success") found.push(one.success)
      else damages.push({ path: name, at: undefined, problem: one.failure.message })
    }
    if (attempt === attemptsMax || !isReplaced) return { damages, found }
  }
})

const snapshot = Command.make(
  "snapshot",
  { directory, json: PlainFlag.json },
  (flags) =>
    failing(Effect.gen(function*() {
      yield* mustExist(flags.directory)
      const { damages, found } = yield* readSnapshots(flags.directory)
      const rows = found.map(({ clusterId, file, index, keys, sessions, sizeBytes, term }) =>
        [file, index, term, keys ?? "-", sessions ?? "-", sizeBytes, clusterId].map(String)
      )
      const text = Table.format([["FILE", "INDEX", "TERM", "KEYS", "SESSIONS", "BYTES", "CLUSTER"], ...rows])
      yield* report(flags, { snapshots: found }, text, damages)
    }))
).pipe(
  Command.withDescription("Read each snapshot completely, and print its index, term and content")
)

export const command = Command.make("inspect").pipe(
  Command.withDescription(
    "Inspect the data directory of a running or stopped server, or a copy, without changing it. Exit code 1: something is damaged; the rest is still printed"
  ),
  Command.withSubcommands([log, snapshot, meta])
)
