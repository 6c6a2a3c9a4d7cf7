/**
 * `titan member replace`: a new server takes the place of one that is gone. The cluster works after
 * every step, and the command can be run again after any of them:
 *
 * ```
 *   NEW is added as a learner ──► it has caught up ──► NEW votes and OLD is removed, both at once (paper §6)
 * ```
 */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import type { Change } from "../../domain/Configuration.ts"
import { isStoring } from "../../server/health/ClusterHealth.ts"
import * as Tolerance from "../../server/health/Tolerance.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { sameIdAdvice } from "../../services/text/RemovedServers.ts"
import * as Client from "../Client.ts"
import { type CommandFailed, notMet, usageError } from "../ExitCodes.ts"
import * as ClusterChanges from "./ClusterChanges.ts"

interface Flags extends Client.Flags {
  readonly old: string
  readonly new: string
  readonly dryRun: boolean
}

interface Successor {
  readonly id: string
  readonly address: string | undefined
}

const parseFlags = Effect.fnUntraced(function*({ new: text, old }: Flags): Effect.fn.Return<Successor, CommandFailed> {
  const at = text.indexOf("=")
  yield* ClusterChanges.validId(old)
  const id = yield* ClusterChanges.validId(at === -1 ? text : text.slice(0, at))
  if (id === old) {
    return yield* usageError(
      `${old} cannot replace itself: a server that has lost its data needs a new id, because it has also lost its votes and acknowledged entries. `
        + sameIdAdvice(old)
    )
  }
  return { id, address: at === -1 ? undefined : yield* ClusterChanges.validUrl(text.slice(at + 1)) }
})

const findRole = ({ members }: ServerStatus, id: string): string | undefined =>
  members.find((member) => member.id === id)?.role

/**
 * Returns why the replacement can't be made, or `undefined`. It also returns `undefined` if the
 * replacement was already made, so that the command can be repeated.
 */
export const replacementProblem = (
  status: ServerStatus,
  old: string,
  { address, id }: Successor
): string | undefined => {
  const known = status.members.find((member) => member.id === id)
  const isThere = findRole(status, old) !== undefined
  if (!isThere && known?.role !== "voter") {
    return `${old} is not a member, so there is nothing to replace: see titan member list; to add ${id}, run titan member add ${id} URL`
  }
  if (known?.url && address !== undefined && known.url !== address) {
    return `${id} is already a member, at ${known.url}: give its id without a URL, or choose another id for a different server`
  }
  return isThere && known?.role === "voter" && ClusterChanges.isUp(status, old) && isStoring(status, old)
    ? `${id} already votes and ${old} is up, so this would only remove ${old}: to do that, run titan member remove ${old}`
    : undefined
}

/**
 * Waits until the leader lists the new server as a member, unless the operator gave its URL.
 * Without a URL this command can't add the server, but one that was started with --join adds
 * itself.
 */
const untilKnown = (flags: Flags, { address, id }: Successor): Effect.Effect<ServerStatus, CommandFailed, RaftClient> =>
  Effect.gen(function*() {
    const status = yield* ClusterChanges.pollLeader(
      flags,
      (leader) => findRole(leader, id) !== undefined || address !== undefined ? leader : undefined
    )
    return status ?? (yield* ClusterChanges.refused(
      `${id} is not a member and its URL is unknown: start it with --join, or give ${id}=URL`
    ))
  })

const adding = ({ address, id }: Successor): ReadonlyArray<Change> =>
  address === undefined ? [] : [{ _tag: "Add", id, address, becomes: "Learner" }]

const swap = (old: string, { id }: Successor): ReadonlyArray<Change> => [
  { _tag: "Promote", id },
  { _tag: "Remove", id: old }
]

/** Adds advice to a refusal, because the change may succeed once the new server has caught up. */
const withAdvice = ({ old }: Flags, { id }: Successor) => (error: CommandFailed): CommandFailed =>
  error.exitCode === notMet
    ? ClusterChanges.refused(
      `${error.message}. ${old} was not removed: check that ${id} runs and was started with --join, and run this command again; --timeout-ms allows more time`
    )
    : error

const replace = Effect.fnUntraced(function*(flags: Flags, successor: Successor) {
  const before = yield* ClusterChanges.leader(flags)
  const problem = replacementProblem(before, flags.old, successor)
  if (problem !== undefined) return yield* ClusterChanges.refused(problem)
  const status = yield* untilKnown(flags, successor)
  if (flags.dryRun) {
    const changes: ReadonlyArray<Change> = [...adding(successor), { _tag: "Remove", id: flags.old }]
    return yield* ClusterChanges.preview(flags, changes, [successor.id])
  }
  if (findRole(status, successor.id) === undefined) yield* ClusterChanges.change(flags, adding(successor))
  const made = yield* ClusterChanges.change(flags, swap(flags.old, successor), "any").pipe(
    Effect.mapError(withAdvice(flags, successor))
  )
  // Use the configuration that the change has returned. A new request could fail, because the
  // change may have removed the servers that the flags name.
  const tolerance = Tolerance.summarize(made, Tolerance.seenBy(status))
  const note = ClusterChanges.keepingNote(made, status.keptVoters)
  yield* Client.print(
    flags,
    { replaced: flags.old, by: successor.id, ...tolerance },
    `${successor.id} is a voter and ${flags.old} is no longer a member; ${ClusterChanges.inWords(tolerance)}${note}`
  )
})

export const command = Command.make("replace", {
  old: Argument.String("OLD").pipe(Argument.withDescription("Id of the server that is gone")),
  new: Argument.String("NEW").pipe(
    Argument.withDescription("Id of the new server, which was started with --join; or NEW=URL")
  ),
  dryRun: ClusterChanges.dryRun,
  ...Client.flags
}, (flags) => Effect.flatMap(parseFlags(flags), (successor) => Client.withClient(flags, replace(flags, successor))))
  .pipe(
    Command.withDescription(
      "Replace a server that is gone with a new one: wait until the new one has caught up, then change both at once. Can be run again after " +
        "any interruption"
    ),
    Command.withExamples([{
      command: "titan member replace n3 n4=http://127.0.0.1:7104",
      description: "Wait for n4, which was or will be started with --join, to replace n3"
    }])
  )
