/**
 * Shared code of the commands that change a cluster: finding the leader, making changes, explaining
 * refusals, and describing the voters.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import type { Change, Configuration } from "../../domain/Configuration.ts"
import { isNodeId, nodeIdRule } from "../../domain/NodeId.ts"
import { exposesToken, serverUrlProblem } from "../../layers/http/RequestUrl.ts"
import { contactAgeMs } from "../../server/health/ClusterHealth.ts"
import * as Tolerance from "../../server/health/Tolerance.ts"
import type { ChangeError } from "../../services/client/ClientErrors.ts"
import { type ChangeRefused, isPassing } from "../../services/errors/RaftErrors.ts"
import { type EndpointStatus, RaftClient } from "../../services/RaftClient.ts"
import { futureVoters, type KeptVoters } from "../../services/status/KeptVoters.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { counted } from "../../services/text/Wording.ts"
import * as Client from "../Client.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as PlainFlag from "../text/PlainFlag.ts"
import * as Table from "../text/Table.ts"

export const dryRun = PlainFlag.boolean(
  "dry-run",
  "Print the outcome, or the reason for a refusal, without changing anything"
)

export const validId = (id: string): Effect.Effect<string, CommandFailed> =>
  isNodeId(id)
    ? Effect.succeed(id)
    : Effect.fail(usageError(`${id}: an id has ${nodeIdRule}`))

export const validUrl = (url: string): Effect.Effect<string, CommandFailed> => {
  const problem = serverUrlProblem(url)
  return problem === undefined ? Effect.succeed(new URL(url).origin) : Effect.fail(usageError(`${url}: ${problem}`))
}

/** An error for a change that the current state of the cluster does not allow. */
export const refused = (message: string): CommandFailed =>
  Client.toFailed({ _tag: "ChangeRefused", message, outcome: "not-applied" })

const pollMs = 50

/**
 * Returns the status of the server that leads in the highest term among the answers. If that server
 * hasn't answered, returns the leader's URL as another server reports it, or else `undefined`.
 */
export const findLeader = (endpoints: ReadonlyArray<EndpointStatus>): ServerStatus | string | undefined => {
  const up = endpoints.flatMap((endpoint) => endpoint._tag === "Up" ? [endpoint.status] : [])
  const newestFirst = up.toSorted((a, b) => b.term - a.term)
  const [newest] = newestFirst
  if (newest === undefined) return undefined
  const leader = newestFirst.find(({ role, term }) => role === "Leader" && term === newest.term)
  return leader ?? newestFirst.find(({ leader: known }) => known?.url)?.leader?.url ?? undefined
}

const statuses = Effect.flatMap(RaftClient, (client) => client.status)

/** Asks the leader for its current status. Returns `undefined` while no leader is known. */
export const leaderNow = (flags: Client.Flags): Effect.Effect<ServerStatus | undefined, CommandFailed, RaftClient> =>
  Effect.gen(function*() {
    const found = findLeader(yield* statuses)
    if (typeof found !== "string") return found
    // The leader is not among the endpoints, perhaps because it joined later. Ask it at its URL.
    const there = findLeader(yield* Client.atMembers(flags, [found], statuses))
    return typeof there === "string" ? undefined : there
  })

/** Explains why the answer of a server didn't lead to the leader. */
const explain = (endpoint: EndpointStatus): string => {
  if (endpoint._tag === "Down") return `${endpoint.url}: ${endpoint.reason}`
  const { id, leader: known, members } = endpoint.status
  if (!members.some((member) => member.id === id)) return `${endpoint.url}: ${id} is not a member of its cluster`
  return `${endpoint.url}: ${id} knows ${
    known === null ? "no leader" : `${known.id} as its leader, which does not answer`
  }`
}

const noLeader = (flags: Client.Flags): Effect.Effect<never, CommandFailed, RaftClient> =>
  Effect.flatMap(statuses, (endpoints) =>
    Effect.fail(
      Client.toFailed({
        _tag: "NoLeader",
        message: [`no leader was found within ${flags.timeoutMs} ms`, ...endpoints.map(explain)].join("\n  ")
      })
    ))

/** Polls the leader until `found` returns a value. Returns `undefined` at the timeout. */
export const pollLeader = <A>(
  flags: Client.Flags,
  found: (leader: ServerStatus) => A | undefined
): Effect.Effect<A | undefined, CommandFailed, RaftClient> =>
  Effect.gen(function*() {
    const untilMs = (yield* Clock.currentTimeMillis) + flags.timeoutMs
    for (;;) {
      const leader = yield* leaderNow(flags)
      const made = leader === undefined ? undefined : found(leader)
      if (made !== undefined || (yield* Clock.currentTimeMillis) + pollMs > untilMs) return made
      yield* Effect.sleep(pollMs)
    }
  })

export const leader = (flags: Client.Flags): Effect.Effect<ServerStatus, CommandFailed, RaftClient> =>
  Effect.gen(function*() {
    return (yield* pollLeader(flags, (status) => status)) ?? (yield* noLeader(flags))
  })

/**
 * Says which refusals of a change are retried.
 *
 * `soon` retries only refusals that may end within moments. That includes `QuorumLost`, because a
 * leader that has just been cut off gives that answer while the other voters replace it.
 *
 * `any` also retries `NotCaughtUp`, which lasts until a new server has caught up.
 */
type Patience = "soon" | "any"

const shouldRetry = ({ reason }: ChangeRefused, patience: Patience): boolean =>
  reason === "NotCaughtUp" ? patience === "any" : isPassing(reason) || reason === "QuorumLost"

/** Requests a change, and retries until the timeout if it is refused for a temporary reason. */
const retryChange = (
  flags: Client.Flags,
  ask: (client: RaftClient["Service"]) => Effect.Effect<Configuration, ChangeError>,
  patience: Patience
): Effect.Effect<Configuration, CommandFailed, RaftClient> =>
  Effect.gen(function*() {
    const client = yield* RaftClient
    const untilMs = (yield* Clock.currentTimeMillis) + flags.timeoutMs
    for (;;) {
      const made = yield* Effect.result(ask(client))
      if (Result.isSuccess(made)) return made.success
      const error = made.failure
      const isDue = error._tag === "ChangeRefused" && shouldRetry(error, patience)
      if (!isDue || (yield* Clock.currentTimeMillis) + 2 * pollMs > untilMs) return yield* Client.toFailed(error)
      yield* Effect.sleep(2 * pollMs)
    }
  })

/** Makes the changes and returns the configuration that is then in force. */
export const change = (
  flags: Client.Flags,
  changes: ReadonlyArray<Change>,
  patience: Patience = "soon"
): Effect.Effect<Configuration, CommandFailed, RaftClient> =>
  retryChange(flags, (client) => client.reconfigure(changes), patience)

/**
 * Adds the URLs of all members to the endpoints, because the given endpoints may belong to servers
 * that were removed.
 */
export const withMembers = <F extends Client.Flags>(flags: F, { addresses }: Configuration): F => ({
  ...flags,
  endpoints: [
    ...flags.endpoints,
    ...[...addresses.values()].filter((url) =>
      serverUrlProblem(url) === undefined && !exposesToken(Client.namedEndpoints(flags), url)
    )
  ]
})

const listed = (ids: ReadonlyArray<string>): string => ids.length === 0 ? "-" : ids.join(" ")

/** Example: "4 voters (n1 n2 n3 n4): 3 must be up, 1 may fail". */
export const inWords = ({ mayFail, quorum, voters }: Tolerance.Summary): string =>
  `${counted(voters.length, "voter")} (${voters.join(" ")}): ${quorum} must be up, ${mayFail} may fail`

/**
 * Returns a warning sentence if a change has left more or fewer voters than `--keep-voters` asks
 * for, and otherwise "".
 */
export const keepingNote = (configuration: Configuration, keptVoters: KeptVoters | undefined): string => {
  if (keptVoters === undefined || configuration.voters.length === keptVoters.count) return ""
  const flag = `--keep-voters ${keptVoters.count}`
  if (configuration.voters.length > keptVoters.count) {
    return `. That is more than ${flag}, and the leader takes no vote away: use titan member demote or remove`
  }
  const next = futureVoters({ configuration, keptVoters })
  return next.length === 0
    ? `. Because of ${flag}, the next server that joins gets a vote`
    : `. Because of ${flag}, the leader gives ${next.join(" and ")} a vote next`
}

export const compared = (before: Tolerance.Summary, after: Tolerance.Summary): string =>
  Table.format([
    ["", "BEFORE", "AFTER"],
    ["VOTERS", listed(before.voters), listed(after.voters)],
    ["LEARNERS", listed(before.learners), listed(after.learners)],
    ["MUST BE UP", String(before.quorum), String(after.quorum)],
    ["MAY FAIL", String(before.mayFail), String(after.mayFail)]
  ])

/**
 * Prints how many voters may fail before and after `changes`, without making them. Servers in
 * `voting` count as voters afterwards. Fails if the leader would refuse the changes.
 */
export const preview = (flags: Client.Flags, changes: ReadonlyArray<Change>, voting: ReadonlyArray<string> = []) =>
  Effect.gen(function*() {
    const next = yield* retryChange(flags, (client) => client.previewReconfigure(changes), "soon")
    const status = yield* leader(flags)
    const faults = Tolerance.seenBy(status)
    const before = Tolerance.summarize(status.configuration, faults)
    const voters = [...new Set([...next.voters, ...voting])]
    const configuration = { ...next, voters, joining: next.joining.filter((id) => !voting.includes(id)) }
    const becoming = [...futureVoters({ configuration, keptVoters: status.keptVoters }), ...voting]
    const after = Tolerance.summarize(next, faults, becoming)
    yield* Client.print(flags, { dryRun: true, before, after }, compared(before, after))
  })

export const isUp = (status: ServerStatus, id: string): boolean =>
  (contactAgeMs(status, id) ?? Infinity) < Tolerance.goneAfterMs

/** Formats the time since a member last answered the leader. Example: "12 ms ago". */
export const formatContactAge = (status: ServerStatus, id: string): string => {
  const ageMs = contactAgeMs(status, id)
  if (ageMs === undefined) return "not yet"
  return status.id === id ? "-" : `${ageMs} ms ago`
}
