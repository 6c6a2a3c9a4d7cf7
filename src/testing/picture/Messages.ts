/** Tracks each message between servers from sending to receipt, for the picture of a run. */
import type { LogIndex } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Fate } from "../../layers/peer/TransportMemory.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import type { RecordedMessage } from "./Recording.ts"
import { messageText } from "./Trace.ts"

type Draft = { -readonly [K in keyof RecordedMessage]: RecordedMessage[K] }

export const textOf = (message: PeerMessage): string => {
  switch (message._tag) {
    case "InstallSnapshot":
      return `up to ${message.snapshot.last.index}, ${message.bytes.length} bytes from ${message.offset}`
    case "InstallSnapshotResponse":
      return message.result._tag === "Expects" ? `continue at byte ${message.result.offset}` : message.result._tag
    default:
      return messageText(message)
  }
}

const isSnapshot = ({ _tag }: PeerMessage): boolean => _tag === "InstallSnapshot" || _tag === "InstallSnapshotResponse"

export class Messages {
  readonly list: Array<Draft> = []
  readonly #positions: ReadonlyMap<NodeId, number>
  /** The copies of a message that were sent, by message object and then by receiver. */
  readonly #copies = new Map<PeerMessage, Map<NodeId, Array<Draft>>>()
  /**
   * The index in the last heartbeat (`leaderCommit`) or successful `AppendEntriesResponse`
   * (`matchIndex`), keyed by sender, receiver, kind and term. A message that repeats this index
   * tells its receiver nothing new.
   */
  readonly #news = new Map<string, LogIndex>()

  constructor(positions: ReadonlyMap<NodeId, number>) {
    this.#positions = positions
  }

  #copiesOf(message: PeerMessage, to: NodeId): Array<Draft> {
    const byReceiver = this.#copies.get(message) ?? new Map<NodeId, Array<Draft>>()
    this.#copies.set(message, byReceiver)
    const copies = byReceiver.get(to) ?? []
    byReceiver.set(to, copies)
    return copies
  }

  /** True for a heartbeat that tells its receiver nothing new, and for the answer to it. */
  #isHeartbeat(from: NodeId, to: NodeId, message: PeerMessage): boolean {
    if (message._tag !== "AppendEntries" && message._tag !== "AppendEntriesResponse") return false
    const isPlain = message._tag === "AppendEntries" ? message.entries.length === 0 : message.result._tag === "Matched"
    if (!isPlain) return false
    const index = message._tag === "AppendEntries"
      ? message.leaderCommit
      : message.result._tag === "Matched"
      ? message.result.matchIndex
      : 0
    const key = `${from} ${to} ${message._tag} ${message.term}`
    const isKnown = this.#news.get(key) === index
    this.#news.set(key, index)
    return isKnown
  }

  sent(from: NodeId, to: NodeId, message: PeerMessage, atMs: number, sentBy: number | null): void {
    const draft: Draft = {
      from: this.#positions.get(from) ?? -1,
      to: this.#positions.get(to) ?? -1,
      sentMs: atMs,
      endMs: atMs,
      fate: "UnderWay",
      kind: message._tag,
      term: message.term,
      text: textOf(message),
      isHeartbeat: this.#isHeartbeat(from, to, message),
      sentBy,
      receivedBy: null
    }
    if (draft.from < 0 || draft.to < 0 || from === to) return
    this.list.push(draft)
    this.#copiesOf(message, to).push(draft)
  }

  /**
   * Records that one copy of a message has arrived or was lost. If no known copy is still under
   * way, the network has duplicated the message, so another copy is added.
   */
  ended(to: NodeId, message: PeerMessage, fate: Fate, atMs: number): void {
    const copies = this.#copiesOf(message, to)
    let draft = copies.find((copy) => copy.fate === "UnderWay")
    const [first] = copies
    if (draft === undefined && first !== undefined) {
      draft = { ...first, receivedBy: null }
      this.list.push(draft)
      copies.push(draft)
    }
    if (draft === undefined) return
    draft.fate = fate
    draft.endMs = atMs
    // Forget a snapshot message to free its bytes. The Raft core doesn't receive such messages, so
    // `received` will never look it up.
    if (isSnapshot(message)) this.#copies.delete(message)
  }

  /**
   * Links a delivered message to the step that handles it. `event` is that step's position in the
   * recording's list of events.
   */
  received(node: NodeId, message: PeerMessage, event: number): void {
    const copy = this.#copies.get(message)?.get(node)?.find((one) =>
      one.fate === "Delivered" && one.receivedBy === null
    )
    if (copy !== undefined) copy.receivedBy = event
  }

  /** Returns all messages. Those that are still under way get `endMs`, the end of the run. */
  finish(endMs: number): ReadonlyArray<RecordedMessage> {
    for (const draft of this.list) if (draft.fate === "UnderWay") draft.endMs = endMs
    return this.list
  }
}
