/**
 * Decides when a leader switches a machine to its next version.
 *
 * ```
 * Idle → Preparing → [Rehearsing → Preparing] → Draining → Trying → Switching
 *            └───────────┴─────────────┴───────────┴─────────┴────→ Failed → Preparing
 * ```
 *
 * A switch is a log entry at which every server converts the machine's state to the new version.
 * Applying that entry must never fail. If the conversion could throw there, a program with a
 * corrected conversion would later replay the same entry with another outcome. So every member
 * first tries the conversion on the same state, which is called a *trial*. The machine's commands
 * wait from the trial until the entry is applied.
 *
 * A program's function `state` can exhaust the heap, which ends the process. So the follower with
 * the smallest heap runs it alone first, while commands go on. That is called a *rehearsal*.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"

export type Answer =
  /** A member states the limit of its heap only if its conversion has a function `state`. */
  | { readonly _tag: "Ready"; readonly heapBytes?: number }
  | { readonly _tag: "Converted"; readonly hash: string }
  | { readonly _tag: "Failed"; readonly problem: string }

export interface Trial {
  /**
   * - `Preparing`: members catch up, and lengthen their timeouts, because a conversion may block.
   * - `Rehearsing`: the follower `rehearser` converts the state that it has.
   * - `Draining`: new commands wait, and the accepted ones go into the log.
   * - `Trying`: members convert the state at `index`.
   * - `Switching`: all have succeeded, so the leader appends the entry.
   */
  readonly _tag: "Preparing" | "Rehearsing" | "Draining" | "Trying" | "Switching"
  /**
   * The start of this trial. It also serves as an id, which distinguishes this trial's answers from
   * those of earlier trials in the same term.
   */
  readonly beganMs: number
  readonly patienceMs: number
  readonly members: ReadonlyArray<NodeId>
  readonly index: LogIndex
  readonly answers: ReadonlyMap<NodeId, Answer>
  /** Set from the start of the rehearsal on. */
  readonly rehearser?: NodeId | undefined
}

interface Failed {
  readonly _tag: "Failed"
  readonly problem: string
  readonly retryAtMs: number
  /** True if the trial has run out of time, so the same program may succeed next time. */
  readonly isOverdue?: true
  /** The next trial gets at least this much time. */
  readonly patienceMs: number
}

/** The progress of a switch. It is reset to `idle` in each new term, and after each switch. */
export type Phase = { readonly _tag: "Idle" } | Trial | Failed

export const idle: Phase = { _tag: "Idle" }

export interface Facts {
  readonly nowMs: number
  /**
   * True if all members are connected and have the next version, and none has the option
   * `holdUpgrades`.
   */
  readonly isPossible: boolean
  readonly leader: NodeId
  readonly voters: ReadonlyArray<NodeId>
  readonly members: ReadonlyArray<NodeId>
  /** The members that are not connected, or lack the next version. */
  readonly lacking: ReadonlyArray<NodeId>
  readonly lastIndex: LogIndex
  /** An estimate of the state's size. */
  readonly bytes: number
}

/**
 * The range of a trial's time limit. If a trial exceeds it, commands go on with the old version.
 */
const patienceMsMin = 10_000
const patienceMsMax = 600_000
const bytesPerMs = 500

/**
 * The pause after a failed conversion. It is long because each trial makes commands wait. It ends
 * early if a member restarts.
 */
export const retryMs = 600_000

/**
 * The pause after a trial that ended because a member was behind. It is short because no command
 * has waited for that member.
 */
const laggingRetryMs = 20_000

export const isTrial = (phase: Phase): phase is Trial => "members" in phase

export const holdsCommands = ({ _tag }: Phase): boolean =>
  _tag === "Draining" || _tag === "Trying" || _tag === "Switching"

const isConverting = ({ _tag }: Phase): boolean => _tag === "Rehearsing" || _tag === "Trying"

/** Returns true after a failed trial that says nothing about the result of the next one. */
export const retriesSoon = (phase: Phase, nowMs: number): boolean =>
  phase._tag === "Failed" && (phase.isOverdue === true || phase.retryAtMs <= nowMs)

export const unanswered = ({ _tag, answers, members, rehearser }: Trial): ReadonlyArray<NodeId> =>
  members.filter((id) => !answers.has(id) && (_tag !== "Rehearsing" || id === rehearser))

const begin = ({ bytes, lastIndex, members, nowMs }: Facts, leastMs: number): Trial => ({
  _tag: "Preparing",
  beganMs: nowMs,
  patienceMs: Math.min(patienceMsMax, Math.max(leastMs, patienceMsMin + Math.round(bytes / bytesPerMs))),
  members,
  index: lastIndex,
  answers: new Map()
})

const overdue = (trial: Trial, nowMs: number): Failed => {
  const late = unanswered(trial).join(" ") || "the leader"
  const { patienceMs } = trial
  const within = `within ${Math.round(patienceMs / 1000)} s`
  if (!isConverting(trial)) {
    const problem = `${late} did not catch up ${within}`
    return { _tag: "Failed", problem, retryAtMs: nowMs + laggingRetryMs, patienceMs, isOverdue: true }
  }
  // This exceeds the limit if the conversion has blocked the leader. Doubling only the limit would
  // then stop the servers for further attempts that are certain to fail.
  const tookMs = Math.round(nowMs - trial.beganMs)
  const unfinished = `${late} did not finish the conversion ${within}`
  if (tookMs >= patienceMsMax) {
    const problem = `${unfinished}. Deploy a faster conversion, or restart a server to try this one again`
    return { _tag: "Failed", problem, retryAtMs: Infinity, patienceMs }
  }
  const problem = `${unfinished}, so the next attempt gets twice as long`
  return { _tag: "Failed", problem, retryAtMs: nowMs + 3 * patienceMs, patienceMs: 2 * tookMs, isOverdue: true }
}

const problemIn = ({ answers }: Trial): string | undefined => {
  const hashes = new Set<string>()
  for (const [id, answer] of answers) {
    if (answer._tag === "Failed") return `on ${id}, ${answer.problem}`
    if (answer._tag === "Converted") hashes.add(answer.hash)
  }
  return hashes.size > 1
    ? "the servers got different results: the conversion is not pure, or their programs differ"
    : undefined
}

/**
 * Returns the follower with the smallest heap among those that have a function `state`. One of two
 * voters never rehearses. Commands would wait for it, and if it blocked beyond the time limit, the
 * leader would step down, so that the limit would never grow.
 */
const rehearserOf = ({ answers }: Trial, { leader, voters }: Facts): NodeId | undefined =>
  [...answers]
    .flatMap(([id, answer]) =>
      id !== leader && (voters.length > 2 || !voters.includes(id))
        && answer._tag === "Ready" && answer.heapBytes !== undefined
        ? [[id, answer.heapBytes] as const]
        : []
    )
    .toSorted(([, a], [, b]) => a - b)[0]?.[0]

/** Returns the phase after all answers that `trial` has waited for. */
const answered = (trial: Trial, facts: Facts): Phase => {
  const { patienceMs, rehearser } = trial
  const problem = problemIn(trial)
  if (problem !== undefined) return { _tag: "Failed", problem, retryAtMs: facts.nowMs + retryMs, patienceMs }
  if (trial._tag === "Trying") return { ...trial, _tag: "Switching" }
  // A new trial has a time limit of its own, and makes the follower discard the rehearsal's result.
  if (trial._tag === "Rehearsing") return { ...begin(facts, patienceMs), rehearser }
  const chosen = rehearser === undefined ? rehearserOf(trial, facts) : undefined
  return chosen === undefined
    ? { ...trial, _tag: "Draining" }
    : { ...trial, _tag: "Rehearsing", rehearser: chosen, answers: new Map() }
}

/**
 * Returns the phase while no switch is possible. A follower that was lost in its rehearsal may be
 * asked again, because it knows after its restart whether that has ended it (`TrialRecord.ts`).
 */
const suspended = (phase: Phase, { lacking, nowMs }: Facts): Phase => {
  if (phase._tag === "Failed") return { ...phase, retryAtMs: nowMs }
  if (phase._tag !== "Rehearsing" || !lacking.some((id) => id === phase.rehearser)) return idle
  const problem = `${phase.rehearser} was lost while it tried the conversion, which may have exhausted its heap`
  return { _tag: "Failed", problem, retryAtMs: nowMs, patienceMs: phase.patienceMs }
}

/** Returns the phase after a turn of the leader. */
export const onTurn = (phase: Phase, facts: Facts): Phase => {
  const { isPossible, members, nowMs } = facts
  if (!isPossible) return suspended(phase, facts)
  if (phase._tag === "Idle") return begin(facts, 0)
  if (phase._tag === "Failed") return nowMs < phase.retryAtMs ? phase : begin(facts, phase.patienceMs)
  if (members.length !== phase.members.length || !members.every((id) => phase.members.includes(id))) return idle
  // Wait for all answers, even if one member has failed already. The others may still be blocked by
  // the conversion, and need the longer timeouts.
  const isAsking = phase._tag === "Preparing" || isConverting(phase)
  if (isAsking && unanswered(phase).length === 0) return answered(phase, facts)
  return phase._tag === "Switching" || nowMs < phase.beganMs + phase.patienceMs ? phase : overdue(phase, nowMs)
}

/** Called when the log has all accepted commands, and ends at `index`. */
export const onDrained = (phase: Phase, index: LogIndex): Phase =>
  phase._tag === "Draining" ? { ...phase, _tag: "Trying", index, answers: new Map() } : phase

const fits = ({ _tag }: Answer, trial: Trial): boolean =>
  trial._tag === "Preparing" ? _tag !== "Converted" : isConverting(trial) && _tag !== "Ready"

/** Counts an answer to the trial that began at `beganMs`. Answers may be late or repeated. */
export const onAnswer = (phase: Phase, from: NodeId, beganMs: number, answer: Answer): Phase =>
  isTrial(phase) && phase.beganMs === beganMs && phase.members.includes(from) && fits(answer, phase)
    ? { ...phase, answers: new Map(phase.answers).set(from, answer) }
    : phase
