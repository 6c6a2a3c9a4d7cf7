/** Describes events in plain words, for labels, the list of events and screen readers. */
import { listed } from "../../../services/text/Wording.ts"
import type { Json, Mark } from "../../../testing/picture/Recording.ts"
import { appliedIndex, eventAt, receivedBy, roleName, type Run, termAt } from "./Run.ts"

/**
 * All kinds of events (`Mark`), from the most to the least important, each with its name and its
 * explanation for the legend.
 */
export const marks: ReadonlyArray<readonly [mark: Mark, name: string, meaning: string]> = [
  ["Violation", "Violation", "breaks a rule that must always hold"],
  ["Crash", "Crash", "stops, and loses its memory"],
  ["Start", "Start", "starts from the contents of its disk"],
  ["Pause", "Pause", "stands still, and nobody can tell that from a crash"],
  ["Resume", "Resume", "goes on after a pause"],
  ["Leader", "New leader", "has won an election and takes the writes"],
  ["Election", "Election", "asks the others to vote for it"],
  ["StepDown", "End of a leader", "no longer leads"],
  ["Vote", "Vote", "votes for another server, once per term"],
  ["Members", "Members", "changes which servers belong to the cluster"],
  ["Snapshot", "Snapshot", "saves its state, so that it can shorten its log"],
  ["Apply", "Apply", "runs a command in its state machine"],
  ["Commit", "Commit", "knows that a majority has stored an entry"],
  ["Append", "Append", "adds an entry to its log"],
  ["Sync", "Sync", "has an entry safely on its disk"]
]

const ranks: ReadonlyMap<Mark, number> = new Map(marks.map(([mark], i) => [mark, i]))

/** Returns the marks of an event, the most important first. */
export const rankedMarks = (run: Run, event: number): ReadonlyArray<Mark> =>
  eventAt(run, event).marks.toSorted((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0))

/**
 * Shortens a large term or index to its last digits. Outside of simulations, terms and indices are
 * large because their first values come from the clock.
 */
export const shortNumber = (value: number): string => value < 100_000 ? String(value) : `…${String(value).slice(-4)}`

const textOf = (value: Json | undefined): string => typeof value === "number" ? ` ${shortNumber(value)}` : ""

/** Returns the entries that an event added to the log, such as " 17" or " 17 to 19". */
const appended = (changes: { readonly [path: string]: Json }): string => {
  const indices = Object.keys(changes).flatMap((path) => {
    const found = /^log\.(\d+)$/.exec(path)
    return found === null || changes[path] === null ? [] : [Number(found[1])]
  })
  const first = Math.min(...indices)
  const last = Math.max(...indices)
  return indices.length === 0 ? "" : first === last ? textOf(first) : `${textOf(first)} to${textOf(last)}`
}

const phrase = (run: Run, event: number, mark: Mark): string => {
  const { changes, node, text } = eventAt(run, event)
  const term = shortNumber(termAt(run, node, event))
  switch (mark) {
    case "Violation":
      return "breaks a rule"
    case "Crash":
      return text.startsWith("its process ends with code 0") ? "stops" : "crashes"
    case "Start":
      return "starts"
    case "Pause":
      return "pauses"
    case "Resume":
      return "resumes"
    case "Leader":
      return `leads term ${term}`
    case "Election":
      if (roleName(changes["role"]) === "PreCandidate") return "misses the leader"
      return "stands for election"
    case "StepDown":
      return "no longer leads"
    case "Vote":
      return typeof changes["votedFor"] === "string" ? `votes for ${changes["votedFor"]}` : "votes"
    case "Members":
      return "changes the members"
    case "Snapshot":
      return "takes a snapshot"
    case "Apply":
      return `applies${textOf(appliedIndex(run, event))}`
    case "Commit":
      return `commits${textOf(changes["commitIndex"])}`
    case "Append":
      return `stores${appended(changes)}`
    case "Sync":
      return `has synced ${
        /entr(?:y|ies) \d+(?: to \d+)?/.exec(text)?.[0] ?? (text.includes("vote") ? "its vote" : "its log")
      }`
    default:
      return mark satisfies never
  }
}

/** Returns the most important thing that a server did in an event, such as "leads term 3". */
export const label = (run: Run, event: number): string => {
  const [mark] = rankedMarks(run, event)
  return mark === undefined ? "" : phrase(run, event, mark)
}

/** Returns a sentence about an event, such as "n2 votes for n3 and stores 17". */
export const sentence = (run: Run, event: number): string => {
  const { changes, node, text } = eventAt(run, event)
  const marks = rankedMarks(run, event)
  const isBroken = marks[0] === "Violation" && marks.length > 1
  const done = marks.slice(isBroken ? 1 : 0).map((mark) => phrase(run, event, mark))
  const name = run.recording.nodes[node] ?? "?"
  if (done.length > 0) {
    return `${name} ${listed(done)}${isBroken ? ", which breaks a rule" : ""}`
  }
  if (roleName(changes["role"]) === "PreCandidate") {
    return `${name} hears from no leader, and asks whether it could win an election`
  }
  const message = receivedBy(run, event)
  return message === undefined
    ? `${name}: ${text === "Ticked" ? "its timer fires" : text}`
    : `${name} receives ${message.kind} from ${run.recording.nodes[message.from] ?? "?"}`
}

/** Returns a time or duration such as "1.204 s" or "12.5 ms". */
export const duration = (ms: number): string =>
  ms >= 60_000
    ? `${Math.floor(Math.round(ms / 1000) / 60)} min ${Math.round(ms / 1000) % 60} s`
    : ms >= 1000
    ? `${(ms / 1000).toFixed(ms >= 10_000 ? 1 : 2)} s`
    : `${Number(ms.toPrecision(ms >= 100 ? 3 : 2))} ms`

/** Returns a moment of the run with all its digits, such as "1,204.5 ms". */
export const moment = (ms: number): string => `${ms.toLocaleString("en", { maximumFractionDigits: 2 })} ms`
