/**
 * Records a run on real processes for its picture: the faults, the requests of the clients, and
 * the log lines of the servers. Nobody observes the messages between the servers.
 */
import type * as History from "../../src/testing/history/History.ts"
import * as PictureFile from "../../src/testing/picture/PictureFile.ts"
import type { Json, Mark, RecordedCall, RecordedEvent, RecordedFault } from "../../src/testing/picture/Recording.ts"
import { lineOf } from "../../src/testing/Values.ts"
import type { Recording } from "./Recording.ts"
import type { Line } from "./Server.ts"

/** The most requests in a picture: the last ones before the violation, or before the end. */
const callsMax = 50_000

const marks: Readonly<Record<string, ReadonlyArray<Mark>>> = {
  "leads the cluster": ["Leader"],
  "stands for election": ["Election"],
  "another configuration is in force": ["Members"],
  "took a snapshot": ["Snapshot"],
  "received a snapshot": ["Snapshot"],
  listening: ["Start"]
}

const roles: Readonly<Record<string, string>> = {
  "leads the cluster": "Leader",
  "stands for election": "Candidate",
  "follows a leader": "Follower",
  listening: "Follower"
}

/** The values of a log line that tell the state of its server. */
const stateOf = (message: string, { leader, term, voters }: Line["annotations"]): Record<string, Json> => ({
  ...(roles[message] === undefined ? {} : { role: roles[message] }),
  ...(typeof term === "number" ? { term } : {}),
  ...(typeof leader === "string" ? { leader: leader === "none" ? null : leader } : {}),
  ...(typeof voters === "string" ? { members: voters.replaceAll(",", ", ") } : {})
})

/** Describes the kinds of faults whose names are short for those who know the harness. */
const kinds: Readonly<Record<string, string>> = {
  kill: "killed",
  "kill all": "all killed",
  pause: "paused",
  "cut one way": "messages are cut off in one direction",
  partition: "the network is split",
  bridge: "two groups that only one server can reach",
  ring: "servers reach only their neighbours",
  delay: "messages are slow",
  reset: "connections reset",
  "half-open": "connections look open, but carry nothing",
  "failing sync": "the disk fails to sync",
  "short writes": "the disk writes only a part at a time"
}

const faultText = (kind: string, what: string): string =>
  `${kinds[kind] ?? kind}: ${
    what.replace(/, hold$/, " (messages wait until this ends)").replace(/, swallow$/, " (messages are lost)")
  }`

const callOf = (recorded: History.Recorded): RecordedCall => {
  const { call, client, expected, key, ok, op, output, return: end, value } = recorded
  const written = value === null ? "" : ` = ${JSON.stringify(value)}`
  const condition = expected === null ? "" : `, if its revision is ${expected}`
  return {
    client: `client ${client}`,
    fromMs: call / 1e6,
    toMs: end === null ? null : end / 1e6,
    text: `${op} ${key}${written}${condition}`,
    keys: [key],
    result: output !== null ? lineOf(output) : op === "get" || ok === null ? "no answer" : "not applied",
    outcome: ok === null ? "Unknown" : ok ? "Done" : "NotApplied"
  }
}

type Draft = { -readonly [K in keyof RecordedFault]: RecordedFault[K] }

export class Picture {
  readonly #recording: Recording
  readonly #nodes: Array<string> = []
  readonly #events: Array<RecordedEvent> = []
  /** By the number of the fault. */
  readonly #faults = new Map<unknown, Draft>()

  constructor(recording: Recording) {
    this.#recording = recording
  }

  #positionOf(id: string): number {
    const known = this.#nodes.indexOf(id)
    return known === -1 ? this.#nodes.push(id) - 1 : known
  }

  #add(id: string, text: string, marks: ReadonlyArray<Mark>, changes: Record<string, Json>): void {
    this.#events.push({ atMs: this.#recording.nowMs, node: this.#positionOf(id), text, marks, changes })
  }

  /** A server has written a line to its log. */
  onLine(id: string, { annotations, level, message }: Line): void {
    if (typeof message !== "string" || level === "TEXT" || message === "settings") return
    const { node: _, ...shown } = annotations
    const details = Object.entries(shown)
      .map(([name, value]) => `${name} ${typeof value === "string" ? value : lineOf(value)}`)
      .join(", ")
    this.#add(id, lineText(message, details), marks[message] ?? [], stateOf(message, annotations))
  }

  /** The harness notes an event in its timeline. */
  readonly note = (event: string, fields: Readonly<Record<string, unknown>>): void => {
    const { nowMs } = this.#recording
    if (event === "begins") {
      const text = faultText(String(fields["kind"]), String(fields["what"]))
      const nodes = this.#nodes.flatMap((id, i) => new RegExp(`\\b${id}\\b`).test(text) ? [i] : [])
      this.#faults.set(fields["number"], { fromMs: nowMs, toMs: Infinity, kind: String(fields["kind"]), text, nodes })
    } else if (event === "ends") {
      const fault = this.#faults.get(fields["number"])
      if (fault !== undefined) fault.toMs = nowMs
    } else if (event === "ended") {
      const how = fields["signal"] === null ? `code ${String(fields["code"])}` : String(fields["signal"])
      const why = fields["isWanted"] === true ? ", as the test planned" : ""
      this.#add(String(fields["id"]), `its process ends with ${how}${why}`, ["Crash"], { role: "Down", leader: null })
    }
  }

  /** Writes the picture. Returns a line that names the file, or says why it is missing. */
  save(file: string, { command, seed }: { readonly command: string; readonly seed: number }): string {
    return PictureFile.save(() => {
      const { history, nowMs, violatedMs, violations: [first] } = this.#recording
      const atMs = violatedMs ?? nowMs
      const property = first?.split(":", 1)[0] ?? ""
      const nodes = this.#nodes.toSorted((a, b) => a.localeCompare(b, "en", { numeric: true }))
      const positions = this.#nodes.map((id) => nodes.indexOf(id))
      const moved = (node: number): number => positions[node] ?? node
      const calls = history.filter(({ call }) => call / 1e6 <= atMs).slice(-callsMax)
      return {
        version: 1,
        title: first === undefined ? `chaos, seed ${seed}: no violations` : `chaos, seed ${seed} breaks: ${property}`,
        nodes,
        endMs: nowMs,
        violation: first === undefined ? null : { property, detail: first, atMs, event: null },
        replay: command,
        events: this.#events.map((event) => ({ ...event, node: moved(event.node) })),
        messages: [],
        faults: Array.from(this.#faults.values(), (fault) => ({
          ...fault,
          nodes: fault.nodes.map(moved),
          toMs: Math.min(fault.toMs, nowMs)
        })),
        calls: calls.map(callOf)
      }
    }, { file, name: `chaos-${seed}` })
  }
}

const lineText = (message: string, details: string): string => details === "" ? message : `${message}: ${details}`
