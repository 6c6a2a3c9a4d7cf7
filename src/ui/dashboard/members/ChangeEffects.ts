/** Says in plain sentences what a change of the members does, and whether it is safe. */
import { majority } from "../../../domain/Quorum.ts"
import * as Tolerance from "../../../server/health/Tolerance.ts"
import { listed } from "../../../services/text/Wording.ts"
import type { MemberChange, Preview, Voters } from "./MemberChange.ts"

/** The facts about the cluster on which the effect of a change depends. */
export interface Situation {
  readonly leader: string | null
  /** The server that has sent this page. */
  readonly viewedFrom: string
  /** The members that don't answer now. */
  readonly silent: ReadonlySet<string>
  /** The members that answer, but that the leader reports as too slow to store log entries. */
  readonly notStoring: ReadonlySet<string>
  readonly faults: Tolerance.Faults
  /**
   * True if the cluster already has the number of voters that `--keep-voters` asks for. A new
   * server then waits as a spare.
   */
  readonly hasAllVoters?: boolean
}

const numberWords = ["none", "1"]

const inWords = (count: number): string => numberWords[count] ?? String(count)

const compareFailures = (before: number, after: number): string => {
  if (after === before) return after === 0 ? "still none may fail" : `still ${after === 1 ? "only 1" : after} may fail`
  if (after > before) return `${after} may fail instead of ${inWords(before)}`
  return after === 0 ? "none may fail any more" : `only ${after} may fail instead of ${before}`
}

const isSame = (a: Voters, b: Voters): boolean => a.voters.length === b.voters.length

/**
 * Recounts how many voters may fail with the faults that the header shows. The leader's numbers
 * date from the moment of the preview, and a server may have failed or returned since.
 */
export const withFaults = ({ after, before }: Preview, faults: Tolerance.Faults): Preview => ({
  before: Tolerance.summarize(before, faults),
  after: Tolerance.summarize(after, faults)
})

/** Example: "3 of 4 servers must then run; still only 1 may fail." */
export const describeVoters = ({ after, before }: Preview): string => {
  const noun = after.learners.length === 0 ? "servers" : "voters"
  if (isSame(before, after)) {
    return `The number of voters stays the same: ${after.quorum} of ${after.voters.length} must run, ${
      inWords(after.mayFail)
    } may fail.`
  }
  if (after.voters.length === 1) return `Only ${after.voters[0]} then votes, and it must always run.`
  return `${after.quorum} of ${after.voters.length} ${noun} must then run; ${
    compareFailures(before.mayFail, after.mayFail)
  }.`
}

export interface Verdict {
  readonly isSafe: boolean
  readonly text: string
}

/**
 * Judges whether a change is safe, by how many more servers may fail afterwards. Servers that are
 * already down count as failed.
 */
export const judge = ({ after, before }: Preview, { faults, notStoring, silent }: Situation): Verdict => {
  const isDown = (id: string): boolean => silent.has(id) || notStoring.has(id)
  const down = after.voters.filter((id) => isDown(id) && before.voters.includes(id))
  const spare = Tolerance.mayFail(after, faults)
  const spareBefore = Tolerance.mayFail(before, faults)
  const failure = down.length === 0 ? "one failure" : "one more failure"
  const verb = down.every((id) => silent.has(id)) ? "answer" : "store entries"
  const why = down.length === 0 ? "" : `${listed(down)} ${down.length === 1 ? "does" : "do"} not ${verb} now. `
  if (before.voters.length === 1 && after.voters.length === 2) {
    return { isSafe: false, text: "Add a third server soon: with two, the failure of either stops all writes." }
  }
  const isSafe = spare > 0 || spare >= spareBefore
  if (!isSafe) return { isSafe, text: `${why}Risky: afterwards, ${failure} stops all writes.` }
  if (spare <= 0) return { isSafe, text: `${why}Safe, but ${failure} stops all writes, as before.` }
  const rest = down.length === 0 ? "Reads and writes go on meanwhile" : `${spare} more may fail afterwards`
  return { isSafe, text: `${why}Safe. ${rest}.` }
}

/**
 * Returns sentences about the effects of a change on the servers involved. For example, a leader
 * that is removed first transfers its leadership.
 */
export const notesOn = (
  change: MemberChange,
  { hasAllVoters, leader, silent, viewedFrom }: Situation
): ReadonlyArray<string> => {
  const { id, kind } = change
  const handover = `${id} leads now, so another server takes over first. Writes wait for a moment, and none is lost.`
  switch (kind) {
    case "add":
      if (change.becomes === "voter" && hasAllVoters) {
        return [`${id} gets the data, and waits as a spare. It votes once a silent voter must be replaced.`]
      }
      return [
        change.becomes === "voter"
          ? `${id} first gets the data, without a vote. It votes as soon as it keeps up.`
          : `${id} gets the data, but never votes. You can promote it later.`
      ]
    case "promote":
      return [`${id} gets a vote.`]
    case "demote":
      return [`${id} keeps getting the data, but no longer votes.`, ...(id === leader ? [handover] : [])]
    case "remove":
      return [
        `${id} no longer gets the data. Stop it afterwards${silent.has(id) ? ", if it still runs" : ""}.`,
        ...(id === leader ? [handover] : []),
        ...(id === viewedFrom ? [`This page comes from ${id}. Go on at the page of another server.`] : [])
      ]
    case "lead":
      return [
        `${id} leads instead of ${leader ?? "nobody"}. Writes wait for a round trip and an election, and none is lost.`,
        ...(silent.has(id) ? [`${id} does not answer now, so the leader will refuse this.`] : [
          `If ${id} doesn't take over in time, ${leader ?? "the present leader"} goes on.`
        ])
      ]
  }
}

export const titleOf = ({ id, kind }: MemberChange): string =>
  ({
    add: `Add ${id}`,
    promote: `Make ${id} a voter`,
    demote: `Make ${id} a learner`,
    remove: `Remove ${id}`,
    lead: `Let ${id} lead`
  })[kind]

/** Returns the sentence that the page shows after a change has succeeded. */
export const doneText = (change: MemberChange, { hasAllVoters }: Pick<Situation, "hasAllVoters"> = {}): string => {
  const { id, kind } = change
  if (kind === "add") {
    if (change.becomes === "voter" && hasAllVoters) return `${id} was added as a spare. It gets the data once it runs.`
    return change.becomes === "voter"
      ? `${id} was added. It votes once it runs and has the data.`
      : `${id} was added as a learner. It gets the data once it runs.`
  }
  return {
    promote: `${id} is a voter.`,
    demote: `${id} is a learner.`,
    remove: `${id} is no longer a member. You can stop it.`,
    lead: `The leadership was handed to ${id}.`
  }[kind]
}

/** Example: "2 of 3 voters must run, so 1 may fail." */
export const describeQuorum = (
  configuration: Tolerance.Voters,
  hasLeader: boolean,
  faults: Tolerance.Faults
): string => {
  const { voters } = configuration
  const rule = `${majority(voters.length)} of ${voters.length} voters must run`
  if (!hasLeader) return `No server leads, so members can't be added or removed. ${rule}.`
  if (voters.length === 1) return "The only voter must always run. With three, one may fail."
  const facts = [
    rule,
    ...faults.failed.map((id) => `${id} has failed`),
    ...faults.withoutMemory.map((id) => `the memory of ${id} is full`),
    ...Tolerance.separatedAmong(voters, faults).map(([a, b]) => `${a} is cut off from ${b}`)
  ]
  return `${listed(facts)}, so ${inWords(Math.max(0, Tolerance.mayFail(configuration, faults)))} may fail.`
}
