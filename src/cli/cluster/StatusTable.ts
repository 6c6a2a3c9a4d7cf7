/**
 * Formats an overview of a cluster: a row for each server, how many voters may fail now, and any
 * problems with advice.
 */
import { majority } from "../../domain/Quorum.ts"
import {
  answeredStatus,
  describeDifferences,
  describeHealth,
  failuresTolerated,
  findBlocked,
  findConfiguration,
  findContactAge,
  type Found,
  isUp,
  memberLag
} from "../../services/status/ClusterHealth.ts"
import * as LimitProblems from "../../services/status/LimitProblems.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import * as Symptoms from "../../services/status/Symptoms.ts"
import { duration, listed } from "../../services/text/Wording.ts"
import * as Table from "../text/Table.ts"
import * as Availability from "./Availability.ts"
import type { Survey } from "./Survey.ts"

const heading = [
  "ID",
  "ROLE",
  "TERM",
  "LAST",
  "COMMIT",
  "APPLIED",
  "SNAPSHOT",
  "LAG",
  "CONTACT",
  "VERSION",
  "URL",
  "HEALTH"
]

const memberRoles = { voter: "Voter", learner: "Learner", joining: "Joining", leaving: "Leaving" } as const

const displayRole = (found: Found): string => {
  const { member } = found
  const role = answeredStatus(found)?.role
  if (role === undefined) return member === undefined ? "-" : memberRoles[member]
  return role === "Follower" && member !== undefined && member !== "voter" ? memberRoles[member] : role
}

/** Returns the version that a server has told the others, if it doesn't answer this client. */
const findVersion = ({ servers }: Survey, { id }: Found): string | undefined =>
  servers.flatMap((one) => answeredStatus(one)?.peers ?? []).find((peer) => peer.id === id)?.version

const row = (survey: Survey, found: Found): ReadonlyArray<string> => {
  const status = answeredStatus(found)
  const contactMs = findContactAge(survey, found)
  const numbers = [status?.term, status?.lastLogIndex, status?.commitIndex, status?.lastApplied, status?.snapshotIndex]
  return [
    found.id ?? "-",
    displayRole(found),
    ...[...numbers, memberLag(survey, found)].map((number) => number === undefined ? "-" : String(number)),
    contactMs === undefined ? "-" : duration(contactMs),
    status?.version ?? findVersion(survey, found) ?? "-",
    found.url ?? "-",
    describeHealth(found)
  ]
}

/** Example: "2 of 3 voters are up, and 2 must be, so none may fail now". */
const toleranceLines = (survey: Survey): ReadonlyArray<string> => {
  const { voters } = findConfiguration(survey).configuration
  if (voters.length === 0) return []
  const up = survey.servers.filter((one) => one.id !== undefined && voters.includes(one.id) && isUp(survey, one)).length
  const left = failuresTolerated(survey)
  const follows = left < 0
    ? "so nothing can be written until more are up"
    : `so ${left === 0 ? "none" : left} may fail now`
  const counted = `${up} of ${voters.length} ${voters.length === 1 ? "voter" : "voters"}`
  return [`${counted} ${up === 1 ? "is" : "are"} up, and ${majority(voters.length)} must be, ${follows}`]
}

export const stalledServers = (
  statuses: ReadonlyArray<ServerStatus>
): ReadonlyArray<{ readonly id: string; readonly stalled: NonNullable<ServerStatus["stalled"]> }> =>
  statuses.flatMap(({ id, stalled }) => stalled === undefined || stalled === null ? [] : [{ id, stalled }])

export const stalledAdvice =
  "find out what apply or the query is waiting for. A restart doesn't help, because it applies the same entries again; a query ends when its caller gives up"

/** Names the members that keep the others from using new commands. */
const levelProblem = ({ leader }: Survey): ReadonlyArray<string> => {
  const { level = 0, supportedLevels = {} } = leader ?? {}
  const all = Object.entries(supportedLevels)
  const highest = Math.max(level, ...all.map(([, supported]) => supported))
  const earlier = all.filter(([, supported]) => supported < highest).map(([id]) => id)
  return highest === level || earlier.length === 0
    ? []
    : [
      `feature level ${level} is in force; level ${highest} follows once ${listed(earlier)} ${
        earlier.length === 1 ? "is" : "are"
      } upgraded`
    ]
}

/** Describes the problems of the cluster and their remedies. */
const problems = (survey: Survey): ReadonlyArray<string> => {
  const statuses = survey.servers.flatMap((one) => answeredStatus(one) ?? [])
  const full = statuses.filter(({ disk }) => disk === "full").map(({ id }) => id)
  const stalled = stalledServers(statuses).map(({ id }) => id)
  const clusters = describeDifferences(statuses, ({ clusterId }) => clusterId)
  const versions = describeDifferences(statuses, ({ version }) => version)
  const leaving = survey.servers.filter(({ member }) => member === "leaving").map(({ id }) => id ?? "-")
  return [
    ...Availability.find(survey).map(({ advice, text }) => `${text}: ${advice}`),
    ...(full.length > 0 ? [`free space on the disk of ${listed(full)}`] : []),
    ...(stalled.length > 0 ? [`the state machine of ${listed(stalled)} has stalled: ${stalledAdvice}`] : []),
    ...[
      ...LimitProblems.limits(statuses),
      ...LimitProblems.certificates(statuses),
      ...(survey.leader === undefined ? [] : LimitProblems.lag(survey.leader, findBlocked(survey))),
      ...Symptoms.find(statuses)
    ].map(({ advice, text }) => `${text}: ${advice}`),
    ...(clusters === "" ? [] : [`these are servers of different clusters: ${clusters}; their logs say what to do`]),
    ...(versions === "" ? [] : [`versions differ: ${versions}`]),
    ...levelProblem(survey),
    ...(leaving.length > 0 ? [`several members are being changed at once; these still vote: ${listed(leaving)}`] : [])
  ]
}

export const text = (survey: Survey): string =>
  [
    Table.format([heading, ...survey.servers.map((found) => row(survey, found))]),
    ...toleranceLines(survey),
    ...problems(survey)
  ].join("\n")

/** Returns the overview as JSON: one object for each server, with its complete status. */
export const json = (survey: Survey) => {
  const symptoms = Symptoms.find(survey.servers.flatMap((one) => answeredStatus(one) ?? []))
  return survey.servers.map((found) => ({
    id: found.id ?? null,
    url: found.url ?? null,
    member: found.member ?? null,
    lag: memberLag(survey, found) ?? null,
    contactAgeMs: findContactAge(survey, found) ?? null,
    health: describeHealth(found),
    warnings: symptoms.filter(({ ids }) => ids.includes(found.id ?? "")).map(({ text }) => text),
    reachable: "status" in found.answer,
    ...found.answer
  }))
}
