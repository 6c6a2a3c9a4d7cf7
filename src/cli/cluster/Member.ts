/** `titan member`: lists and changes the members of the cluster. */
import * as Argument from "effect/cli/Argument"
import * as Command from "effect/cli/Command"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Configuration from "../../domain/Configuration.ts"
import { lostDataAdvice } from "../../layers/peer/LostData.ts"
import * as ClusterHealth from "../../server/health/ClusterHealth.ts"
import { findRefusing } from "../../server/health/RefusedPairs.ts"
import { describeFate, describeKeeping, storesNothing } from "../../server/health/SilentMembers.ts"
import * as Tolerance from "../../server/health/Tolerance.ts"
import { RaftClient } from "../../services/RaftClient.ts"
import { sparesIn } from "../../services/status/KeptVoters.ts"
import type { Member, ServerStatus } from "../../services/status/ServerStatus.ts"
import { duration } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"
import * as ClusterChanges from "./ClusterChanges.ts"
import * as JoinCheck from "./JoinCheck.ts"
import * as Replace from "./Replace.ts"

const idArgument = Argument.String("ID").pipe(Argument.withDescription("Id of a server, such as n4"))

const toleranceOf = (leader: ServerStatus, followers?: ReadonlyArray<ServerStatus>): Tolerance.Summary =>
  Tolerance.summarize(leader.configuration, Tolerance.seenBy(leader, followers))

/** Returns a line for each pair of voters that both answer the leader, but not each other. */
const separationLines = (leader: ServerStatus, followers: ReadonlyArray<ServerStatus>): ReadonlyArray<string> =>
  Tolerance.separatedAmong(leader.configuration.voters, Tolerance.seenBy(leader, followers)).map(([a, b]) => {
    const fault = findRefusing([leader, ...followers], [a, b]).length > 0 ? "refuse" : "can't reach"
    return `${a} and ${b} ${fault} each other: titan status says what to do`
  })

const membersJson = (status: ServerStatus, followers?: ReadonlyArray<ServerStatus>) => {
  const { mayFail, quorum } = toleranceOf(status, followers)
  const members = status.members.map((member) => ({
    ...member,
    behind: ClusterHealth.behind(status, member.id) ?? null
  }))
  const { keptVoters } = status
  const keeping = keptVoters && { spares: sparesIn(status), keptVoters }
  return { leader: status.id, index: status.configurationIndex, members, quorum, mayFail, ...keeping }
}

const roles = { voter: "voter", joining: "learner, to vote", learner: "learner", leaving: "voter, leaving" } as const

const describeRole = (leader: ServerStatus, { id, role }: Member): string => {
  if (id === leader.id) return `${roles[role]}, leads`
  return sparesIn(leader).includes(id) ? "spare" : roles[role]
}

const keepingLines = (leader: ServerStatus): ReadonlyArray<string> => {
  const silent =
    leader.keptVoters?.silent?.filter(({ id }) => !ClusterChanges.isUp(leader, id) || storesNothing(leader, id)) ?? []
  const fates = silent.map((member) => describeFate(leader, member)).map(({ advice, text }) => `${text}: ${advice}`)
  return [...describeKeeping(leader), ...fates]
}

const table = (status: ServerStatus, followers: ReadonlyArray<ServerStatus>): string =>
  [
    Table.format([
      ["ID", "ROLE", "URL", "BEHIND", "HEARD"],
      ...status.members.map((member) => [
        member.id,
        describeRole(status, member),
        member.url ?? "-",
        String(ClusterHealth.behind(status, member.id) ?? "-"),
        ClusterChanges.formatContactAge(status, member.id)
      ])
    ]),
    ClusterChanges.inWords(toleranceOf(status, followers)),
    ...separationLines(status, followers),
    ...keepingLines(status)
  ].join("\n")

/**
 * Returns the statuses of the voting followers that answer within a second, so that the caller can
 * find pairs of voters that refuse each other's calls. The leader's status isn't enough, because a
 * follower that runs an earlier version of Titan doesn't report such refusals to the leader.
 */
const askFollowers = Effect.fnUntraced(function*(flags: Client.Flags, leader: ServerStatus) {
  const urls = leader.members.flatMap(({ id, role, url }) =>
    id === leader.id || role !== "voter" || url === null || !ClusterChanges.isUp(leader, id) ? [] : [url]
  )
  if (urls.length < 2) return []
  const quickly = { ...flags, timeoutMs: Math.min(flags.timeoutMs, 1000) }
  const answers = yield* Client.atMembers(quickly, urls, Effect.flatMap(RaftClient, (client) => client.status))
  return answers.flatMap((one) => one._tag === "Up" && one.status.clusterId === leader.clusterId ? [one.status] : [])
}, Effect.orElseSucceed((): ReadonlyArray<ServerStatus> => []))

const list = Command.make("list", Client.flags, (flags) =>
  Client.withClient(
    flags,
    Effect.gen(function*() {
      const leader = yield* ClusterChanges.leader(flags)
      const followers = yield* askFollowers(flags, leader)
      yield* Client.print(flags, membersJson(leader, followers), table(leader, followers))
    })
  )).pipe(Command.withDescription("List the members with their roles, URLs and how many entries they are behind"))

interface Flags extends Client.Flags {
  readonly dryRun: boolean
}

/** Returns true if the leader is known and has no member `id`. */
const isUnknown = (flags: Flags, id: string) =>
  Effect.map(
    ClusterChanges.leaderNow(flags),
    (status) => status !== undefined && !status.members.some((member) => member.id === id)
  )

/** Makes one change, or previews it, and then prints how many voters may fail. */
const changeMember = (flags: Flags, asked: Configuration.Change, what: string) =>
  Client.withClient(
    flags,
    Effect.gen(function*() {
      if (flags.dryRun) return yield* ClusterChanges.preview(flags, [asked])
      // Removing an unknown server is no error, so that a removal can be repeated.
      const hadNone = asked._tag === "Remove" && (yield* isUnknown(flags, asked.id))
      const needsMembers = asked._tag === "Remove" && Client.isInside(flags, yield* (yield* RaftClient).status)
      const configuration = yield* ClusterChanges.change(flags, [asked])
      const after = needsMembers ? ClusterChanges.withMembers(flags, configuration) : flags
      const found = yield* Effect.result(Client.withClient(after, ClusterChanges.leader(after)))
      const faults = Result.isSuccess(found) ? Tolerance.seenBy(found.success) : Tolerance.noFaults
      const stands = Tolerance.summarize(configuration, faults)
      const json = Result.isSuccess(found) ? membersJson(found.success) : { leader: null, ...stands }
      const note = Result.isSuccess(found) ? ClusterChanges.keepingNote(configuration, found.success.keptVoters) : ""
      const text = hadNone
        ? `${asked.id} is not a member; the members are ${
          Configuration.members(configuration).join(" ")
        }. Nothing was changed`
        : `${what}; ${ClusterChanges.inWords(stands)}${note}`
      yield* Client.print(flags, json, text)
    })
  )

const single = (name: string, tag: "Promote" | "Demote" | "Remove", what: string, description: string) =>
  Command.make(
    name,
    { id: idArgument, dryRun: ClusterChanges.dryRun, ...Client.flags },
    (flags) =>
      Effect.flatMap(ClusterChanges.validId(flags.id), (id) => changeMember(flags, { _tag: tag, id }, `${id} ${what}`))
  ).pipe(Command.withDescription(description))

const describeProgress = (leader: ServerStatus, id: string): string => {
  const hasData = leader.followers.some((one) => one.id === id && one.matchIndex > 0)
  return hasData ? `is ${ClusterHealth.behind(leader, id) ?? 0} entries behind` : "has no data yet: check that it runs"
}

/**
 * Returns true if `id` is a spare (a learner that stands by to replace a silent voter) and has
 * caught up. Returns false if the spare is due to replace a voter now.
 */
const isWaitingSpare = (leader: ServerStatus, id: string): boolean => {
  const { ready = [], silent = [] } = leader.keptVoters ?? {}
  const isWanted = silent.some(({ leftMs, spare }) => spare === id && leftMs === 0)
  return sparesIn(leader).includes(id) && ready.includes(id) && !isWanted
}

/** Says what will happen to a server that was added and has not caught up yet. */
const describeFuture = (leader: ServerStatus, id: string, learner: boolean): string => {
  const { keptVoters } = leader
  const removal = keptVoters === undefined
    ? ""
    : `. The leader removes it if it stays silent for ${duration(keptVoters.replaceAfterMs)}`
  if (learner) return removal
  return sparesIn(leader).includes(id)
    ? `. It waits as a spare once it has caught up${removal}`
    : `. It becomes a voter by itself once it has caught up${removal}`
}

const removedAgain = (id: string) =>
  new CommandFailed({
    exitCode: failed,
    message:
      `${id} was added, but is no longer a member. With --keep-voters, the leader removes a silent learner: start ${id} with --join, which adds it again`,
    tag: "NotJoined"
  })

/**
 * Waits until an added server has its final role (voter, learner or spare) or the timeout ends, and
 * prints its state. `server` is its status from before it was added, if it was running.
 */
const reportAdded = (flags: Flags, id: string, learner: boolean, server: ServerStatus | undefined) =>
  Effect.gen(function*() {
    const isMember = (status: ServerStatus): boolean => status.members.some((member) => member.id === id)
    const isSettled = (status: ServerStatus): boolean =>
      (learner ? isMember(status) : JoinCheck.isVoter(status, id) || isWaitingSpare(status, id)) &&
      (server === undefined || JoinCheck.isHeard(status, id))
    const seen = yield* ClusterChanges.pollLeader(
      flags,
      (status) => isSettled(status) || JoinCheck.isInOtherCluster(status, id) ? status : undefined
    )
    const status = seen ?? (yield* ClusterChanges.leader(flags))
    const hasSettled = isSettled(status)
    const problem = hasSettled ? undefined : JoinCheck.acceptanceProblem(status, id, server)
    if (problem !== undefined) return yield* problem
    const member = status.members.find((one) => one.id === id)
    if (member === undefined) return yield* removedAgain(id)
    const role = sparesIn(status).includes(id) ? "spare, which votes once a voter must be replaced" : member.role
    // The operator may have added an id that was already a voter. If that server has lost its data,
    // it still counts as a voter but never answers the leader, so tell the operator.
    const isSilent = JoinCheck.isVoter(status, id) && !ClusterChanges.isUp(status, id)
    const silence = isSilent
      ? `, but the leader does not hear from it: start it with its data directory. ${lostDataAdvice(id)}`
      : ""
    const text = hasSettled
      ? `${id} is a ${role}; ${ClusterChanges.inWords(toleranceOf(status))}${silence}`
      : `${id} was added and ${describeProgress(status, id)}${describeFuture(status, id, learner)}`
    yield* Client.print(flags, membersJson(status), text)
  })

/**
 * Returns the status of the server at `address`, or `undefined` if none answers, because it may be
 * started later. Fails if the server there has another id than `id`.
 */
const serverAt = (flags: Flags, id: string, address: string) =>
  Effect.gen(function*() {
    const there = { ...flags, endpoints: [address], timeoutMs: Math.min(flags.timeoutMs, 1000) }
    const [one] = yield* Client.withClient(there, Effect.flatMap(RaftClient, (client) => client.status))
    if (one?._tag !== "Up") return undefined
    if (one.status.id === id) return one.status
    return yield* ClusterChanges.refused(`the server at ${address} is ${one.status.id}: give the address of ${id}`)
  })

const checkCluster = (flags: Flags, server: ServerStatus) =>
  Effect.gen(function*() {
    const leader = yield* ClusterChanges.leaderNow(flags)
    const refusal = leader === undefined ? undefined : JoinCheck.checkCluster(leader, server)
    if (refusal !== undefined) return yield* refusal
  })

const add = Command.make("add", {
  id: idArgument,
  url: Argument.String("URL").pipe(Argument.withDescription("URL of the server, such as http://127.0.0.1:7104")),
  learner: PlainFlag.boolean("learner", "Add it as a learner, which gets the log but never votes"),
  dryRun: ClusterChanges.dryRun,
  ...Client.flags
}, (flags) =>
  Effect.gen(function*() {
    const id = yield* ClusterChanges.validId(flags.id)
    const address = yield* ClusterChanges.validUrl(flags.url)
    const asked: Configuration.Change = { _tag: "Add", id, address, becomes: flags.learner ? "Learner" : "Voter" }
    const server = yield* serverAt(flags, id, address)
    return yield* Client.withClient(
      flags,
      Effect.gen(function*() {
        if (server !== undefined) yield* checkCluster(flags, server)
        if (flags.dryRun) return yield* ClusterChanges.preview(flags, [asked])
        yield* ClusterChanges.change(flags, [asked])
        return yield* reportAdded(flags, id, flags.learner, server)
      })
    )
  })).pipe(
    Command.withDescription(
      "Add a server (titan serve --join does this by itself). Waits up to --timeout-ms until the server votes, or with --keep-voters is a spare; a server that is started later becomes one then"
    )
  )

export const command = Command.make("member").pipe(
  Command.withDescription(
    "List and change the members of the cluster. Exit code 3: the change was refused; the error says why"
  ),
  Command.withSubcommands([
    list,
    add,
    single("promote", "Promote", "is a voter", "Make a learner a voter once it has caught up"),
    single("demote", "Demote", "is a learner", "Make a voter a learner, which gets the log but never votes"),
    single("remove", "Remove", "is no longer a member", "Remove a server from the cluster; stop it afterwards"),
    Replace.command
  ])
)
