/**
 * Finds the request behind each entry of a simulated log, without changing the commands. The reply
 * to an answered command names its entry. Any other entry is matched by its bytes.
 */
import type { LogIndex } from "../../domain/Entry.ts"
import * as CommandLevels from "../../services/machine/compatibility/CommandLevels.ts"
import * as Envelope from "../../services/machine/encoding/Envelope.ts"
import { elapsedIn, isKeyed, withoutKey } from "../../services/machine/encoding/KeyEntries.ts"
import * as Reply from "../../services/machine/encoding/Reply.ts"
import * as TimeEntries from "../../services/machine/encoding/TimeEntries.ts"
import type { Committed } from "../../services/StateMachine.ts"
import { concat } from "../../support/Bytes.ts"
import { hexadecimal } from "../Values.ts"
import { keyIn } from "./KeptReplies.ts"
import type { Outcome } from "./Outcome.ts"
import type { Applied } from "./Replay.ts"

const indexBytes = 8

const isSuccess = (reply: Uint8Array): boolean => reply[0] === Reply.understood || Reply.repeatedIn(reply) !== undefined

/** Returns true for an entry that the leader appends by itself, such as one with its time. */
const isOfTitan = (command: Uint8Array): boolean =>
  command[0] === 0 && !isKeyed(command) && CommandLevels.read(command).level === 0

const withIndex = (reply: Uint8Array, index: LogIndex): Uint8Array => {
  const bytes = concat([reply, new Uint8Array(indexBytes)])
  new DataView(bytes.buffer, bytes.byteOffset).setFloat64(reply.length, index)
  return bytes
}

const hasIndex = (reply: Uint8Array): boolean => reply.length > indexBytes && isSuccess(reply)

/** Returns a reply as the user's machine gave it. */
export const withoutIndex = (reply: Uint8Array): Uint8Array => hasIndex(reply) ? reply.slice(0, -indexBytes) : reply

/** Leaves out the idempotency key, because the leader may rewrite it. */
const textOf = (command: Uint8Array): string => hexadecimal(withoutKey(command))

interface Sent {
  readonly id: number
  readonly text: string
  /** The entry that the reply has named. */
  index?: LogIndex
  /** Is `undefined` while the client waits. */
  outcome?: Outcome<unknown>["_tag"]
}

interface Entry {
  readonly applied: Omit<Applied, "id">
  /** Is `undefined` for one of Titan's own entries. */
  readonly text: string | undefined
  readonly hasSucceeded: boolean
}

export class RequestMatching {
  readonly #sent = new Map<number, Sent>()
  readonly #entries = new Map<LogIndex, Entry>()

  /** Records a request's bytes. Returns a function that takes the index off the reply. */
  sent(id: number, request: Uint8Array): (reply: Uint8Array) => Uint8Array {
    const sent: Sent = { id, text: textOf(Envelope.strip(request)) }
    this.#sent.set(id, sent)
    return (reply) => {
      if (hasIndex(reply)) {
        sent.index = new DataView(reply.buffer, reply.byteOffset).getFloat64(reply.length - indexBytes)
      }
      return withoutIndex(reply)
    }
  }

  ended(id: number, { _tag }: Outcome<unknown>): void {
    const sent = this.#sent.get(id)
    if (sent !== undefined) sent.outcome = _tag
  }

  /** Records an entry that a server has applied. Returns the reply that the server is to give. */
  applied({ command, index, term }: Committed, reply: Uint8Array): Uint8Array {
    const hasSucceeded = isSuccess(reply)
    if (isOfTitan(command)) {
      const applied = { index, term, timeMs: TimeEntries.decode(command), elapsedMs: elapsedIn(command) }
      const isModeled = (applied.timeMs ?? applied.elapsedMs) !== undefined
      if (isModeled) this.#entries.set(index, { applied, text: undefined, hasSucceeded })
      return reply
    }
    // No handler runs for an unreadable command, such as one that came before its feature level.
    if (!Reply.isUnreadable(reply) && !this.#entries.has(index)) {
      this.#entries.set(index, { applied: { index, term, key: keyIn(command) }, text: textOf(command), hasSucceeded })
    }
    return hasSucceeded ? withIndex(reply, index) : reply
  }

  /**
   * Returns the log with the id of each entry's request, or 0 if no client has sent its command.
   *
   * Equal commands of unknown outcome are interchangeable, and each explains one entry. A further
   * entry gets the id of a request that was refused or answered, which `LogOrder.ts` then reports.
   * A command that has failed changes nothing, and so uses up no request.
   */
  log(): ReadonlyArray<Applied> {
    const byText = Map.groupBy(this.#sent.values(), ({ text }) => text)
    const used = new Set<Sent>()
    const requestOf = ({ applied: { index }, hasSucceeded, text }: Entry): Sent | undefined => {
      const equal = text === undefined ? [] : byText.get(text) ?? []
      const isOpen = (one: Sent) => one.index === undefined && one.outcome !== "NotApplied" && !used.has(one)
      const found = hasSucceeded ? equal.find((one) => one.index === index) ?? equal.find(isOpen) : undefined
      if (found !== undefined) used.add(found)
      return found ?? equal.find(({ outcome }) => outcome === "NotApplied") ?? equal[0]
    }
    return [...this.#entries.values()]
      .toSorted((a, b) => a.applied.index - b.applied.index)
      .map((entry) => Object.assign({ id: requestOf(entry)?.id ?? 0 }, entry.applied))
  }
}
