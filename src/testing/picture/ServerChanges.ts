/**
 * Computes `RecordedEvent.changes` for the picture of a run: the values in a server's state that a
 * step has changed, keyed by paths such as `term` or `log.17`.
 */
import { electionDeadlineMs } from "../../domain/AdaptiveTimeouts.ts"
import type { Command } from "../../domain/Command.ts"
import type { Entry } from "../../domain/Entry.ts"
import * as Log from "../../domain/Log.ts"
import { knownLeader, type NodeState } from "../../domain/NodeState.ts"
import type { Progress } from "../../domain/Progress.ts"
import { partsOf } from "../Values.ts"
import { configurationText } from "./ConfigurationText.ts"
import type { EntryTexts } from "./EntryTexts.ts"
import type { Json } from "./Recording.ts"

export type Changes = Record<string, Json>

/**
 * When a server first appears in the recording, only this many entries at the end of its log are
 * shown.
 */
const entriesMax = 200

const progressText = (progress: Progress): string => {
  const { matchIndex, nextIndex } = progress
  const text = `matched ${matchIndex}, next ${nextIndex}`
  return progress._tag === "Snapshot"
    ? `${text}, gets the snapshot up to ${progress.snapshotIndex}`
    : progress._tag === "Probe"
    ? `${text}, probing`
    : text
}

/** Converts a time on the server's own clock to milliseconds since the beginning of the run. */
type ToRun = (ms: number) => number

const roleFields = ({ role }: NodeState): ReadonlyArray<readonly [string, Json]> => {
  switch (role._tag) {
    case "Follower":
      return []
    case "Candidate":
    case "PreCandidate":
      return [...role.votes].map(([id, isGranted]) => [`votes.${id}`, isGranted ? "granted" : "denied"])
    case "Leader":
      return [
        ...[...role.progress].map(([id, progress]) => [`progress.${id}`, progressText(progress)] as const),
        ...(role.transfer === undefined ? [] : [["transfer", `to ${role.transfer.to}`] as const])
      ]
    default:
      return role satisfies never
  }
}

/** Returns the values of a server's state by their paths, except for the log. */
const fieldsOf = (state: NodeState, toRun: ToRun): ReadonlyMap<string, Json> =>
  new Map<string, Json>([
    ["role", state.role._tag],
    ["term", state.term],
    ["votedFor", state.votedFor ?? null],
    ["leader", knownLeader(state) ?? null],
    ["commitIndex", state.commitIndex],
    ["lastApplied", state.lastApplied],
    ["lastIndex", state.log.lastIndex],
    ["snapshot", state.snapshot.last.index === 0 ? null : `up to ${state.snapshot.last.index}`],
    ["members", configurationText(state.configuration.latest)],
    ["deadlineMs", toRun(electionDeadlineMs(state))],
    ["loyalUntilMs", toRun(state.leaseUntilMs)],
    ...roleFields(state)
  ])

/** Writes the differences between two sets of values to `changes`. */
const compare = (before: ReadonlyMap<string, Json>, after: ReadonlyMap<string, Json>, changes: Changes): void => {
  for (const path of before.keys()) {
    if (!after.has(path)) changes[path] = null
  }
  for (const [path, value] of after) {
    if ((before.get(path) ?? null) !== value) changes[path] = value
  }
}

/** Remembers the values of one server that were already recorded. */
export class ServerChanges {
  readonly #texts: EntryTexts
  #fields: ReadonlyMap<string, Json> = new Map()
  #machine: ReadonlyMap<string, Json> = new Map()
  /** The range of log indices that the recording shows for this server. */
  #log: { readonly first: number; readonly last: number } | undefined

  constructor(texts: EntryTexts) {
    this.#texts = texts
  }

  /**
   * Returns the values that a step has changed. `state` is the state after the step, and `commands`
   * are the commands that the step has returned.
   */
  step(state: NodeState, commands: ReadonlyArray<Command>, toRun: ToRun): Changes {
    const changes: Changes = {}
    const fields = fieldsOf(state, toRun)
    compare(this.#fields, fields, changes)
    this.#fields = fields
    const written = commands.flatMap((command) => command._tag === "Persist" ? command.write.entries : [])
    this.#compareLog(state.log, written, changes)
    return changes
  }

  #compareLog(log: Log.Log, written: ReadonlyArray<Entry>, changes: Changes): void {
    const known = this.#log
    const first = Math.max(Log.firstIndex(log), known?.first ?? log.lastIndex - entriesMax + 1)
    if (known === undefined || known.last < first - 1) {
      for (const entry of Log.slice(log, { from: first, to: log.lastIndex })) this.#add(entry, changes)
    }
    if (known !== undefined) {
      for (let index = known.first; index < first; index++) changes[`log.${index}`] = null
      for (let index = Math.max(first, log.lastIndex + 1); index <= known.last; index++) changes[`log.${index}`] = null
    }
    for (const entry of written) if (entry.index <= log.lastIndex) this.#add(entry, changes)
    this.#log = { first, last: log.lastIndex }
  }

  #add(entry: Entry, changes: Changes): void {
    changes[`log.${entry.index}`] = this.#texts.entry(entry).text
  }

  /** Returns the changes in the user's own state machine. */
  machine(state: () => unknown): Changes {
    const changes: Changes = {}
    let parts: ReadonlyMap<string, Json>
    try {
      parts = partsOf("machine", state())
    } catch (error) {
      parts = new Map([["machine", `(its schema refuses this state: ${String(error).slice(0, 200)})`]])
    }
    compare(this.#machine, parts, changes)
    this.#machine = parts
    return changes
  }

  /**
   * Returns the changes when the server goes down. Only the values on its disk remain: the term,
   * the vote, the log and the snapshot.
   */
  stopped(): Changes {
    const changes: Changes = {}
    const kept = new Map(
      [...this.#fields].filter(([path]) => ["term", "votedFor", "lastIndex", "snapshot"].includes(path))
    )
    kept.set("role", "Down")
    compare(this.#fields, kept, changes)
    compare(this.#machine, new Map(), changes)
    this.#fields = kept
    this.#machine = new Map()
    return changes
  }
}
