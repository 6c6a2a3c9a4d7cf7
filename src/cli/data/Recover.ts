/**
 * `titan recover`: restores service after the permanent loss of a quorum, or from a copy of a
 * single server's directory. Works on the data directory of a stopped server;
 * `backups/LostQuorum.ts` does the work.
 */
import * as Command from "effect/cli/Command"
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Console from "effect/Console"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Configuration from "../../domain/Configuration.ts"
import * as LostQuorum from "../../layers/storage/backups/LostQuorum.ts"
import * as Succession from "../../layers/storage/backups/Succession.ts"
import * as MachineFile from "../../layers/storage/MachineFile.ts"
import { readVerdict } from "../../services/node/comparisons/OwnVerdict.ts"
import type { Difference } from "../../services/status/StateComparison.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { CommandFailed, failed, usageError } from "../ExitCodes.ts"
import * as ServerFlags from "../server/SettingFlags.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as WholeNumber from "../text/WholeNumber.ts"
import * as AheadOfClock from "./AheadOfClock.ts"
import * as NewNumbers from "./NewNumbers.ts"

interface Flags {
  readonly directory: string
  readonly asSingleNode: boolean
  readonly yes: boolean
  readonly skipRevisions: Option.Option<number>
  readonly aboveRevision: Option.Option<number>
  readonly json: boolean
}

const entryId = ({ index, term }: { readonly index: number; readonly term: number }) => ({ index, term })

/**
 * Returns the highest index that was certainly committed: the end of the snapshot, or the last
 * compacted entry.
 */
const lastCommitted = ({ prev, snapshot }: LostQuorum.Held): number => Math.max(snapshot?.last.index ?? 0, prev.index)

const describeRole = ({ configuration, identity: { nodeId } }: LostQuorum.Held): string =>
  Configuration.isVoter(configuration, nodeId)
    ? "voter"
    : Configuration.isMember(configuration, nodeId)
    ? "learner"
    : "no longer a member"

/**
 * The result of the last comparison of states between the servers: the state machines whose state
 * on this server differed from the majority's. It is `null` if the result can't be read.
 */
type Verdict = ReadonlyArray<Difference> | null

const toJson = (found: LostQuorum.Found, verdict: Verdict, isDone: boolean, clusterId: string | undefined) => {
  const { directory, held } = found
  return {
    done: isDone,
    state: found._tag,
    id: held.identity.nodeId,
    directory,
    backup: "backup" in found ? found.backup : null,
    clusterId: held.identity.clusterId,
    newClusterId: clusterId ?? null,
    role: describeRole(held),
    voters: held.configuration.voters,
    term: held.hardState.term,
    last: entryId(LostQuorum.lastHeld(held)),
    snapshot: held.snapshot === undefined ? null : entryId(held.snapshot.last),
    committedAtLeast: lastCommitted(held),
    diverged: verdict
  }
}

const name = ({ index, term }: { readonly index: number; readonly term: number }) => `entry ${index} of term ${term}`

const known = (held: LostQuorum.Held): string => {
  const committed = lastCommitted(held)
  const last = LostQuorum.lastHeld(held)
  const rest = last.index === committed
    ? "all of it was committed"
    : `entries up to ${committed} were certainly committed; later ones may not have been, but will count as committed from now on`
  return `Its log ends at ${name(last)}; its term is ${held.hardState.term}; ${rest}.`
}

const mayBeLost =
  "MAY BE LOST: acknowledged writes that only the other servers have. This directory does not show whether there are any. If " +
  "the data directory of another server is still readable, run this command there too, without --yes: recover only the server whose last entry has " +
  "the highest term and, if terms are equal, the highest index."

const neverBoth = (held: LostQuorum.Held): string =>
  `NEVER recover another server of cluster ${held.identity.clusterId} as well: two clusters would then change the same data in different ways, and ` +
  "clients could not tell which is right. The new cluster has a new id, so it and the old servers refuse each other. Leave the old servers stopped."

/** Returns the lines about the losses and dangers of a recovery, each followed by an empty one. */
const risksOf = (held: LostQuorum.Held): ReadonlyArray<string> =>
  LostQuorum.isAlone(held)
    ? ["If this directory is a copy, the writes after the copy are lost. Leave the original stopped.", ""]
    : [mayBeLost, "", neverBoth(held), ""]

const describePlan = (found: Exclude<LostQuorum.Found, { readonly _tag: "Alone" }>): string => {
  const { backup, directory, held } = found
  const { clusterId, nodeId } = held.identity
  if (found._tag === "Interrupted") {
    return [
      `A recovery of ${directory} was interrupted before its last step: ${nodeId} is the only server of the new cluster ${clusterId}.`,
      known(held),
      `The old directory is now ${backup}. The last step would put the new directory in its place.`
    ].join("\n")
  }
  const voters = held.configuration.voters.join(" ")
  return [
    `${nodeId} (${
      describeRole(held)
    }), in ${directory}, would become the only server of a new cluster. Its current cluster is ${clusterId}, with the voters ${voters}.`,
    known(held),
    "",
    ...risksOf(held),
    `The current directory would be kept as ${backup}.`
  ].join("\n")
}

const describeResult = (found: Exclude<LostQuorum.Found, { readonly _tag: "Alone" }>, now: LostQuorum.Held): string => {
  const { backup, directory, held } = found
  const { clusterId, nodeId } = now.identity
  const url = now.configuration.addresses.get(nodeId) ?? "http://HOST:PORT"
  return [
    `${nodeId} is the only server of the new cluster ${clusterId}, with its whole log up to ${
      name(LostQuorum.lastHeld(now))
    }. New writes get revisions above ${now.movesTo}. Keys that have changed since the last snapshot get new revisions, too.`,
    NewNumbers.ofCounters,
    `The old content of ${directory} is in ${backup}: keep it until you have checked the new cluster.`,
    "",
    ...(found._tag === "Member" ? risksOf(held) : [mayBeLost, ""]),
    "Next:",
    `  1. Start it: titan serve --id ${nodeId} --peer ${nodeId}=${url} --data-dir ${shellWord(directory)}`,
    `     If your own program runs the server, start that instead, with only ${nodeId} in its option peers.`,
    `  2. Add other servers, with new ids and empty directories: titan serve --id NEW --listen HOST:PORT --data-dir DIR --join ${url}`,
    "  Give each server the other flags of the old ones too, such as those for TLS, tokens and databases."
  ].join("\n")
}

/**
 * Reads the result of the last comparison of this server's state with the majority's. Returns
 * `null` if it can't be read, because that must not prevent a recovery.
 */
const verdictOf = Effect.fnUntraced(function*(found: LostQuorum.Found) {
  // The result is stored only in the original data directory. If an earlier `titan recover` was
  // interrupted, it has moved that directory to `found.backup`.
  const isMoved = found._tag === "Interrupted"
  const directory = isMoved ? found.backup : found.directory
  const { identity } = isMoved ? yield* LostQuorum.read(directory) : found.held
  return yield* readVerdict(MachineFile.read(directory, identity, "verdict"))
}, Effect.orElseSucceed((): Verdict => null))

const warningsOf = ({ identity: { nodeId } }: LostQuorum.Held, verdict: Verdict): ReadonlyArray<string> => {
  if (verdict === null) {
    return [
      `UNKNOWN STATE: the verdict of the last comparison on ${nodeId} cannot be read, so its state may differ from the majority. `
      + "Recover another server if its log is as recent."
    ]
  }
  return verdict.map(({ index, machine }) =>
    `WRONG STATE: on ${nodeId}, ${machine || "the state machine"} differed from the majority at entry ${index}. `
    + "The new cluster would keep this state. Recover another server if you can."
  )
}

const print = (flags: Flags, json: unknown, text: string) =>
  Console.log(flags.json ? JSON.stringify(json, null, 2) : text)

const checkClock = Effect.fnUntraced(function*(held: LostQuorum.Held) {
  const source = { clusterId: held.identity.clusterId, last: LostQuorum.lastHeld(held) }
  const nowMs = yield* Clock.currentTimeMillis
  if (Succession.indexAfter(source, nowMs) !== undefined) return
  return yield* usageError(Succession.describeWrongTime(source, nowMs))
})

const recover = Effect.fnUntraced(function*(flags: Flags) {
  if (!flags.asSingleNode) {
    return yield* usageError(
      "--as-single-node is missing; it confirms that this server becomes the only one of a new cluster"
    )
  }
  const skippedIndices = Option.getOrUndefined(flags.skipRevisions)
  if (skippedIndices !== undefined && skippedIndices < Succession.gap) {
    return yield* usageError(`--skip-revisions ${skippedIndices}: expected a whole number from ${Succession.gap}`)
  }
  const found = yield* LostQuorum.examine(flags.directory)
  const verdict = yield* verdictOf(found)
  if (found._tag === "Alone") {
    const { clusterId, nodeId } = found.held.identity
    const text =
      `${nodeId}, in ${found.directory}, is already recovered, as the only server of the new cluster ${clusterId}: start it`
    return yield* print(flags, toJson(found, verdict, true, clusterId), text)
  }
  if (!flags.json) yield* Effect.forEach(warningsOf(found.held, verdict), (warning) => Console.error(`${warning}\n`))
  if (!flags.yes) {
    yield* print(flags, toJson(found, verdict, false, undefined), describePlan(found))
    return yield* usageError("nothing was changed; to recover the server, add --yes")
  }
  const aboveIndex = Option.getOrUndefined(flags.aboveRevision)
  if (found._tag === "Member" && (skippedIndices ?? aboveIndex) === undefined) yield* checkClock(found.held)
  if (!flags.json) yield* Console.error(`${describePlan(found)}\n`)
  const now = yield* LostQuorum.recover(found, { aboveIndex, skippedIndices })
  yield* print(flags, toJson(found, verdict, true, now.identity.clusterId), describeResult(found, now))
  yield* AheadOfClock.advise(now.movesTo)
}, Effect.scoped)

export const command = Command.make(
  "recover",
  {
    directory: ServerFlags.given.directory.pipe(
      Flag.withDescription("Data directory of the server, which must be stopped (TITAN_DATA_DIR)")
    ),
    asSingleNode: PlainFlag.boolean(
      "as-single-node",
      "Make the server the only one of a new cluster, with its whole log"
    ),
    yes: PlainFlag.boolean(
      "yes",
      "Recover the server; without this flag the command only describes the outcome, and its exit code is 2"
    ),
    skipRevisions: WholeNumber.flag("skip-revisions").pipe(
      Flag.optional,
      Flag.withDescription(
        "Least number of revisions to skip before the next write; default: chosen by the clock"
      )
    ),
    aboveRevision: NewNumbers.aboveRevision,
    json: PlainFlag.json
  },
  (flags) =>
    Effect.catchTag(
      recover(flags),
      "StorageError",
      ({ _tag, message, path, reason }) =>
        Effect.fail(
          new CommandFailed({
            exitCode: failed,
            message: reason === "Locked"
              ? `a server still runs in ${path}: stop it first. Nothing was changed`
              : message,
            tag: _tag
          })
        )
    )
).pipe(
  Command.withDescription(
    "Recover from the permanent loss of a majority, or from a copy of a single server's directory: make the server the only one of a new cluster. Acknowledged writes may " +
      "be lost; without --yes the command explains what may be lost and changes nothing"
  ),
  Command.withExamples([{
    command: "titan recover --data-dir /var/lib/titan --as-single-node",
    description: "Describe the outcome and what may be lost"
  }, {
    command: "titan recover --data-dir /var/lib/titan --as-single-node --yes",
    description: "Recover the server; the old directory is kept beside the new one"
  }])
)
