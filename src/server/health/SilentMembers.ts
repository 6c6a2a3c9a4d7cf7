/**
 * Finds the members that the leader is about to replace or remove because they don't answer, or
 * store no entries. A leader does that if the option `keepVoters` tells it how many voters to
 * maintain.
 */
import { type Keeping, type SilentMember, sparesIn } from "../../services/status/KeptVoters.ts"
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { duration, listed, wholeDuration } from "../../services/text/Wording.ts"
import { type ClusterAnswers, contactAgeMs, currentStatuses, decidingStatus, isStoring, isUp } from "./ClusterHealth.ts"
import { keepingFlags } from "./FlagValues.ts"
import { type Finding, finding, type Name } from "./Problems.ts"
import { goneAfterMs } from "./Tolerance.ts"

/**
 * Returns the spares: the learners that wait to replace a silent voter. The list comes from the
 * leader or, without one, from the server with the latest configuration.
 */
export const findSpares = (answers: ClusterAnswers): ReadonlyArray<string> => {
  const status = decidingStatus(currentStatuses(answers), answers.leader)
  return status === undefined ? [] : sparesIn(status)
}

/** Returns a line with the leader's settings and its spare servers, if it has `keepVoters` set. */
export const describeKeeping = (status: Keeping | undefined): ReadonlyArray<string> => {
  if (status?.keptVoters === undefined) return []
  const { count, ready, replaceAfterMs } = status.keptVoters
  const spares = sparesIn(status).map((id) => ready?.includes(id) === false ? `${id} (not ready)` : id)
  const rule = `the leader keeps ${count} voters, and replaces a voter after ${duration(replaceAfterMs)} of silence`
  return [`${rule}; spares: ${spares.length === 0 ? "none" : spares.join(", ")}`]
}

const remedyOf = ({ configuration, keptVoters }: ServerStatus): string => {
  const { ready = [], silent = [] } = keptVoters ?? {}
  const behind = configuration.joining.filter((id) => !ready.includes(id) && !silent.some((one) => one.id === id))
  return behind.length > 0
    ? `wait for ${listed(behind, "or")} to catch up`
    : "start a server with a new id, an empty data directory, --join and the same --keep-voters"
}

/** Returns true for a voter that answers the leader, but stores no entries. */
export const storesNothing = (leader: ServerStatus, id: string): boolean =>
  leader.configuration.voters.includes(id) && !isStoring(leader, id)
  && (contactAgeMs(leader, id) ?? Infinity) < goneAfterMs

/** Says what the leader will do about a silent member. */
export const describeFate = (leader: ServerStatus, { id, leftMs, spare }: SilentMember): Finding => {
  const when = leftMs < 1000 ? "now" : `in ${wholeDuration(leftMs)}`
  const cure = storesNothing(leader, id)
    ? { condition: "stores entries again", repair: "repair its disk" }
    : { condition: "answers the leader", repair: "start it with its data directory" }
  if (spare !== undefined) {
    const next = "; start another server with a new id and --join as the next spare"
    return finding("replacementDue", [id], { ...cure, fate: `replaced by ${spare}`, when, next })
  }
  return leader.configuration.voters.includes(id)
    ? finding("noSpare", [id], { ...cure, when, remedy: remedyOf(leader) })
    : finding("replacementDue", [id], { ...cure, fate: "removed", when, next: "" })
}

/**
 * Finds the members that the leader lists as silent, and that are also down according to `isUp`, or
 * store nothing. The leader's list alone isn't enough: it names a member after one election timeout
 * without an answer, which can happen to a member that is merely busy.
 */
export const silentMembers = (answers: ClusterAnswers): ReadonlyArray<Finding> => {
  const { leader, servers } = answers
  if (leader === undefined) return []
  return (leader.keptVoters?.silent ?? [])
    .filter(({ id }) => storesNothing(leader, id) || !servers.some((one) => one.id === id && isUp(answers, one)))
    .map((member) => describeFate(leader, member))
}

/**
 * The advice about members that won't come back, for a cluster whose leader replaces such members
 * by itself. It overrides the advice in `Problems.ts`.
 */
const keepingAdvice: Partial<Record<Name, string>> = {
  forgotten: "leave it stopped, because the leader treats it as a silent member",
  otherServer:
    "that is fine if a new server has taken over the address of a dead one. Otherwise give each server a URL of its own, and check their ids"
}

/**
 * Replaces a finding's advice with `keepingAdvice` if the leader has `keepVoters` set. Otherwise
 * the operator would be told to repair by hand what the leader is about to repair.
 */
export const withKeepingAdvice = ({ leader }: ClusterAnswers, found: Finding): Finding =>
  leader?.keptVoters === undefined ? found : { ...found, advice: keepingAdvice[found.name] ?? found.advice }

/**
 * Returns a server's `--keep-voters` and `--replace-after` as flags.
 */
export const describeKeptVoters = ({ keptVoters }: ServerStatus): string =>
  keptVoters === undefined ? "no --keep-voters" : keepingFlags(keptVoters).join(" ")
