/**
 * Formats an overview of a cluster: a row for each server, how many voters may fail now, the lag
 * of the archive, and any problems with advice.
 */
import { majority } from "../../domain/Quorum.ts"
import * as ArchiveProgress from "../../server/health/ArchiveProgress.ts"
import { isNew } from "../../server/health/Availability.ts"
import {
  answeredStatus,
  answeredStatuses,
  countUp,
  describeHealth,
  failuresTolerated,
  findConfiguration,
  findContactAge,
  type Found,
  memberLag
} from "../../server/health/ClusterHealth.ts"
import { latestStatus } from "../../server/health/ConsumerHealth.ts"
import { judge } from "../../server/health/Judge.ts"
import { databaseLimitedBy } from "../../server/health/LimitAdvice.ts"
import { describeKeeping, findSpares } from "../../server/health/SilentMembers.ts"
import { databasesIn } from "../../services/status/MachineStatus.ts"
import { byteSize, duration } from "../../services/text/Wording.ts"
import * as Table from "../text/Table.ts"
import { consumerLines, keyLines } from "./DeliveryLines.ts"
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

const displayRole = (survey: Survey, found: Found): string => {
  if (findSpares(survey).includes(found.id ?? "")) return "Spare"
  const { member } = found
  const role = answeredStatus(found)?.role
  if (role === undefined) return member === undefined ? "-" : memberRoles[member]
  return role === "Follower" && member !== undefined && member !== "voter" ? memberRoles[member] : role
}

/**
 * Returns a server's version as its peers report it, for a server that doesn't answer this client.
 */
const findVersion = ({ servers }: Survey, { id }: Found): string | undefined =>
  servers.flatMap((one) => answeredStatus(one)?.peers ?? []).find((peer) => peer.id === id)?.version

const row = (survey: Survey, found: Found): ReadonlyArray<string> => {
  const status = answeredStatus(found)
  const contactMs = findContactAge(survey, found)
  const numbers = [status?.term, status?.lastLogIndex, status?.commitIndex, status?.lastApplied, status?.snapshotIndex]
  return [
    found.id ?? "-",
    displayRole(survey, found),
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
  // A new cluster needs all its voters, so the size of a majority would mislead.
  if (voters.length === 0 || isNew(survey)) return []
  const up = countUp(survey)
  const left = failuresTolerated(survey)
  const follows = left < 0
    ? "so nothing can be written until more are up"
    : `so ${left === 0 ? "none" : left} may fail now`
  const counted = `${up} of ${voters.length} ${voters.length === 1 ? "voter" : "voters"}`
  return [`${counted} ${up === 1 ? "is" : "are"} up, and ${majority(voters.length)} must be, ${follows}`]
}

/**
 * Returns a table with a row for each server's copy of each database, and an empty line before and
 * after the table.
 */
const databaseLines = ({ servers }: Survey): ReadonlyArray<string> => {
  const rows = servers.flatMap((found) => answeredStatus(found) ?? []).flatMap((status) =>
    databasesIn(status).map(({ bytes, name, revision }) => {
      const limit = status.limits?.find((one) => databaseLimitedBy(one) === name)
      return [name, status.id, byteSize(bytes), limit === undefined ? "-" : byteSize(limit.max), String(revision)]
    })
  ).toSorted(([a = ""], [b = ""]) => a.localeCompare(b, "en"))
  return rows.length === 0 ? [] : ["", Table.format([["DATABASE", "SERVER", "SIZE", "LIMIT", "REVISION"], ...rows]), ""]
}

/** Explains why the voter with the highest priority doesn't lead. */
const preferenceLines = (survey: Survey): ReadonlyArray<string> => {
  const { leader } = survey
  const { voters } = findConfiguration(survey).configuration
  const [best] = answeredStatuses(survey)
    .filter(({ id }) => voters.includes(id))
    .toSorted((a, b) => (b.leaderPriority ?? 0) - (a.leaderPriority ?? 0))
  if (leader === undefined || best === undefined) return []
  if ((best.leaderPriority ?? 0) <= (leader.leaderPriority ?? 0)) return []
  return [
    `${best.id} has a higher priority than the leader, and takes over once it has caught up and stayed healthy. `
    + "It waits while its disk is slow or states differ, and for up to ten minutes after titan transfer-leader or repeated handovers"
  ]
}

const priorityLines = (survey: Survey): ReadonlyArray<string> => {
  const statuses = answeredStatuses(survey)
  if (statuses.every(({ leaderPriority }) => leaderPriority === undefined)) return []
  return [`leader priorities: ${statuses.map(({ id, leaderPriority = 0 }) => `${id}=${leaderPriority}`).join(" ")}`]
}

export const text = (survey: Survey): string => {
  const machines = latestStatus(survey)?.ownMachines ?? []
  const tables = [databaseLines(survey), consumerLines(machines)].filter((lines) => lines.length > 0)
  return [
    Table.format([heading, ...survey.servers.map((found) => row(survey, found))]),
    ...tables.flatMap((lines, i) => i === 0 ? lines : lines.slice(1)),
    ...toleranceLines(survey),
    ...describeKeeping(survey.leader),
    ...priorityLines(survey),
    ...preferenceLines(survey),
    ...ArchiveProgress.measure(answeredStatuses(survey)).map(ArchiveProgress.describe),
    ...keyLines(machines),
    ...judge(survey).map(({ advice, text }) => `${text}: ${advice}`)
  ].join("\n")
}

/** Returns the overview as JSON: one object for each server, with its complete status. */
export const json = (survey: Survey) => {
  const findings = judge(survey)
  return survey.servers.map((found) => ({
    id: found.id ?? null,
    url: found.url ?? null,
    member: found.member ?? null,
    lag: memberLag(survey, found) ?? null,
    contactAgeMs: findContactAge(survey, found) ?? null,
    health: describeHealth(found),
    warnings: findings.filter(({ ids }) => ids.includes(found.id ?? "")).map(({ text }) => text),
    reachable: "status" in found.answer,
    ...("status" in found.answer ? found.answer : { reason: found.answer.reason })
  }))
}
