/** Makes the recording of a run from everything that its recorder has collected. */
import type { Command } from "../../domain/Command.ts"
import type { LogIndex } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Committed } from "../../services/StateMachine.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import { EntryTexts } from "./EntryTexts.ts"
import { FaultList } from "./FaultList.ts"
import { marksOf } from "./Marks.ts"
import { Messages } from "./Messages.ts"
import type { Happening, Recorder } from "./Recorder.ts"
import type { Mark, RecordedCall, RecordedEvent, Recording } from "./Recording.ts"
import { type Changes, ServerChanges } from "./ServerChanges.ts"
import { rangeText, stepText } from "./StepTexts.ts"
import { eventText } from "./Trace.ts"

type Persist = Extract<Command, { readonly _tag: "Persist" }>
type Of<Tag extends Happening["_tag"]> = Extract<Happening, { readonly _tag: Tag }>

interface Draft extends Omit<RecordedEvent, "marks" | "changes" | "keys"> {
  readonly marks: Array<Mark>
  readonly changes: Changes
  keys?: ReadonlyArray<string>
}

const round = (ms: number): number => Math.round(ms * 1000) / 1000

const writeText = ({ write: { entries, hardState, install } }: Persist): string => {
  const first = entries[0]
  const last = entries.at(-1)
  const parts = [
    ...(hardState === undefined ? [] : [`term ${hardState.term}, vote for ${hardState.votedFor ?? "nobody"}`]),
    ...(install === undefined ? [] : [`the snapshot up to ${install.snapshot.last.index}`]),
    ...(first === undefined || last === undefined ? [] : [rangeText(first.index, last.index)])
  ]
  return `has synced ${parts.join(", ") || "its log"}`
}

class Assembly {
  readonly events: Array<Draft> = []
  readonly messages: Messages
  readonly faults: FaultList
  violated: { readonly property: string; readonly atMs: number; readonly event: number | null } | undefined
  readonly #positions: ReadonlyMap<NodeId, number>
  readonly #texts: EntryTexts
  readonly #servers = new Map<NodeId, ServerChanges>()
  /**
   * For each message, the position in `events` of the event that sends it. For a message that waits
   * for a disk write, the value is that write's `Persist` command instead.
   */
  readonly #senders = new Map<PeerMessage, number | Persist>()
  readonly #synced = new Map<Persist, number>()
  readonly #lastEvents = new Map<NodeId, number>()
  /** For each log index, the position of the event in which any node first applied that entry. */
  readonly #firstApplied = new Map<LogIndex, number>()
  /** The latest event in which each state machine has applied commands. */
  readonly #applied = new Map<NodeId, Draft>()

  constructor(recorder: Recorder) {
    this.#positions = new Map(recorder.ids.map((id, position) => [id, position]))
    this.#texts = new EntryTexts(recorder.inspection)
    this.messages = new Messages(this.#positions)
    this.faults = new FaultList(this.#positions)
  }

  #serverOf(node: NodeId): ServerChanges {
    const known = this.#servers.get(node) ?? new ServerChanges(this.#texts)
    this.#servers.set(node, known)
    return known
  }

  /** Adds an event and returns its position. */
  #add(atMs: number, node: NodeId, text: string, marks: ReadonlyArray<Mark>, changes: Changes = {}): number {
    const event = this.events.length
    this.events.push({ atMs, node: this.#positions.get(node) ?? 0, text, marks: [...marks], changes })
    this.#lastEvents.set(node, event)
    return event
  }

  #keysOf(event: number, keys: ReadonlyArray<string>): void {
    const draft = this.events[event]
    if (draft !== undefined && keys.length > 0) draft.keys = [...new Set(keys)]
  }

  step(atMs: number, { node, observed, state }: Of<"Step">): void {
    const { after, commands, event, nowMs } = observed
    const server = this.#serverOf(node)
    const marks = marksOf(observed)
    const toRun = (ms: number) => Number.isFinite(ms) ? Math.round(atMs + ms - nowMs) : 0
    const changes = server.step(after, commands, toRun)
    if (state !== undefined) Object.assign(changes, server.machine(state))
    const applied = this.#applied.get(node)
    if (event._tag === "Applied" && commands.length === 0 && applied !== undefined) {
      // This step only tells the Raft core which entries were applied. Don't show it separately,
      // but add its changes to the event that applied those entries.
      Object.assign(applied.changes, changes)
      return
    }
    if (event._tag === "Ticked" && commands.length === 0 && Object.keys(changes).length === 0) return
    const position = this.#add(atMs, node, stepText(observed), marks, changes)
    if (event._tag === "Received") this.messages.received(node, event.message, position)
    for (const command of commands) {
      if (command._tag === "Send") this.#senders.set(command.message, position)
      if (command._tag !== "Persist") continue
      for (const { message } of command.then) this.#senders.set(message, command)
      this.#keysOf(position, command.write.entries.flatMap((entry) => this.#texts.entry(entry).keys))
    }
  }

  sent(atMs: number, { message, node, to }: Of<"Sent">): void {
    const sender = this.#senders.get(message) ?? null
    if (sender === null || typeof sender === "number") return this.messages.sent(node, to, message, atMs, sender)
    // The message was held back until this write was durable, so add a "Sync" event for the write,
    // once, and show it as the sender.
    const event = this.#synced.get(sender) ?? this.#add(atMs, node, writeText(sender), ["Sync"])
    this.#synced.set(sender, event)
    this.messages.sent(node, to, message, atMs, event)
  }

  #commandsText(commands: ReadonlyArray<Committed>): string {
    const first = commands[0]
    const last = commands.at(-1)
    if (first === undefined || last === undefined) return "nothing"
    const texts = commands.slice(0, 3).map(({ command }) => this.#texts.command(command).text)
    return `${rangeText(first.index, last.index)}: ${texts.join("; ")}${commands.length > 3 ? "; …" : ""}`
  }

  applies(atMs: number, { commands, node }: Of<"Applies">): void {
    const event = this.#add(atMs, node, `applies ${this.#commandsText(commands)}`, ["Apply"])
    this.#keysOf(event, commands.flatMap(({ command }) => this.#texts.command(command).keys))
    const draft = this.events[event]
    if (draft !== undefined) this.#applied.set(node, draft)
    for (const { index } of commands) if (!this.#firstApplied.has(index)) this.#firstApplied.set(index, event)
  }

  /**
   * Finds where the picture should show a violation that a check found after the run. If `detail`
   * names a log entry, returns the first event that applied the entry. Otherwise returns the first
   * timestamp in `detail`, such as "at 152.000 ms".
   */
  locate(detail: string): Pick<NonNullable<Recording["violation"]>, "atMs" | "event"> | undefined {
    const event = this.#firstApplied.get(Number(/\bentry (\d+)/.exec(detail)?.[1]))
    const draft = this.events[event ?? -1]
    if (event !== undefined && draft !== undefined) {
      draft.marks.push("Violation")
      return { atMs: draft.atMs, event }
    }
    const [, ms] = /\b(?:at|up to) (\d+\.\d{3}) ms/.exec(detail) ?? []
    return ms === undefined ? undefined : { atMs: Number(ms), event: null }
  }

  applied({ node, state }: Of<"Applied">): void {
    const changes = this.#applied.get(node)?.changes
    if (state !== undefined && changes !== undefined) Object.assign(changes, this.#serverOf(node).machine(state))
  }

  note(atMs: number, { mark, node, text }: Of<"Note">): void {
    const changes = mark === "Crash" ? this.#serverOf(node).stopped() : {}
    this.#add(atMs, node, text, [mark], changes)
  }

  failed(atMs: number, { event, node }: Of<"FailedStep">): void {
    this.#add(atMs, node, eventText(event), [])
  }

  violation(atMs: number, { node, violation: { property } }: Of<"Violated">): void {
    const event = node === undefined ? undefined : this.#lastEvents.get(node)
    if (event !== undefined) this.events[event]?.marks.push("Violation")
    this.violated = { property, atMs, event: event ?? null }
  }
}

const add = (assembly: Assembly, atMs: number, happening: Happening): void => {
  switch (happening._tag) {
    case "Step":
      return assembly.step(atMs, happening)
    case "FailedStep":
      return assembly.failed(atMs, happening)
    case "Sent":
      return assembly.sent(atMs, happening)
    case "Passed": {
      const { fate, message, to } = happening.passage
      return assembly.messages.ended(to, message, fate, atMs)
    }
    case "Applies":
      return assembly.applies(atMs, happening)
    case "Applied":
      return assembly.applied(happening)
    case "Note":
      return assembly.note(atMs, happening)
    case "FaultBegins":
      return assembly.faults.begins(happening.kind, happening.text, happening.nodes, atMs)
    case "FaultEnds":
      return assembly.faults.ends(happening.text, atMs)
    case "Violated":
      return assembly.violation(atMs, happening)
    default:
      return happening satisfies never
  }
}

export interface About {
  readonly title: string
  readonly violation: { readonly property: string; readonly detail: string } | undefined
  readonly replay: string | null
  readonly calls: ReadonlyArray<RecordedCall>
}

export const make = (recorder: Recorder, { calls, replay, title, violation }: About): Recording => {
  const assembly = new Assembly(recorder)
  for (const { atMs, happening } of recorder.list) add(assembly, round(atMs), happening)
  const endMs = round(recorder.nowMs())
  const { events, violated } = assembly
  const place = violation === undefined
    ? undefined
    : violated?.property === violation.property
    ? violated
    : assembly.locate(violation.detail)
  return {
    version: 1,
    title,
    nodes: recorder.ids,
    endMs,
    violation: violation === undefined
      ? null
      : { ...violation, atMs: place?.atMs ?? endMs, event: place?.event ?? null },
    replay,
    events,
    messages: assembly.messages.finish(endMs),
    faults: assembly.faults.finish(endMs),
    calls
  }
}
