/**
 * Sends the simultaneous commands of a session as packs (`Packs.ts`). The commands of a pack share
 * a number, but each keeps its own deadline and outcome. An attempt contains only the commands
 * whose callers still wait, so a command that has failed as "not applied" is never sent again.
 */
import * as Exit from "effect/Exit"
import type * as Tracer from "effect/Tracer"
import { allowsPack } from "../machine/encoding/Envelope.ts"
import * as Packs from "../machine/interface/Packs.ts"
import type { Skipped } from "./ClientRoute.ts"
import type { Answers } from "./Connection.ts"
import { type Item, requestOf } from "./RequestKinds.ts"

type Write = Pick<Item<never, unknown>, "bytes" | "head" | "part" | "sequence" | "spans">

/** The values of `Item.part` for a command that travels alone, and for one that always must. */
export const alone = -1
export const neverPacked = -2

/** Larger commands gain little from a pack, which copies them several times. */
const partBytesMax = 2 << 10
const packBytesMax = 64 << 10

const mayJoin = ({ bytes, head, part }: Write): boolean =>
  part !== neverPacked && bytes.length <= partBytesMax && allowsPack(head.length > 0 ? head : bytes)

/** A pack may have this many parts, even after the leader has skipped an earlier one. */
const partsMin = 8

/** Decides which of the new commands of a batch share a pack. */
export class Packer {
  /** True if the latest status has shown the feature level for packs. */
  isEnabled = false
  #partsMax = Packs.partsMax
  /** The last command, if the next one may join it. */
  #last: Write | undefined
  #bytes = 0

  /** Adds the command to the pack of the previous one if it can, and returns that pack's number. */
  add(item: Write): number | undefined {
    const last = this.#last
    this.#last = this.isEnabled && mayJoin(item) ? item : undefined
    this.#bytes += item.bytes.length
    if (
      last === undefined || this.#last === undefined || last.part + 1 >= this.#partsMax || this.#bytes > packBytesMax
    ) {
      this.#bytes = item.bytes.length
      return undefined
    }
    if (last.part === alone) last.part = 0
    item.part = last.part + 1
    return last.sequence
  }

  /** Ends the present pack, at the end of a batch or at a command that isn't new. */
  end(): void {
    this.#last = undefined
    if (this.#partsMax < Packs.partsMax) this.#partsMax++
  }

  /**
   * Makes the next packs end before a skipped part. A leader with a small heap takes only so many
   * commands at once, and would skip the rest of every pack.
   */
  onSkipped({ part }: Write): void {
    this.#partsMax = Math.max(partsMin, Math.min(this.#partsMax, part))
  }
}

/** A command or a pack, with the items that it answers. */
export interface Request {
  readonly command: Uint8Array
  readonly sequence: number
  readonly spans: ReadonlyArray<Tracer.AnySpan> | undefined
  /** For a pack, the position of each of its items in it. */
  readonly positions: ReadonlyArray<number> | undefined
}

const packOf = (items: ReadonlyArray<Write>, sequence: number): Request => {
  const positions = items.map(({ part }) => part)
  const parts = Array<Uint8Array>(Math.max(...positions) + 1).fill(Packs.skipped)
  const heads = parts.slice()
  for (const { bytes, head, part } of items) {
    heads[part] = head
    parts[part] = bytes
  }
  const spans = items.some((item) => item.spans !== undefined) ? items.flatMap((item) => item.spans ?? []) : undefined
  return { command: Packs.join(parts, heads), sequence, spans, positions }
}

/** Turns the items of a batch into its requests, in the same order. */
export const requestsOf = (items: ReadonlyArray<Write>): ReadonlyArray<Request> => {
  const requests: Array<Request> = []
  for (let start = 0, end = 1; start < items.length; start = end++) {
    const item = items[start] as Write
    const { part, sequence, spans } = item
    if (part < 0) requests.push({ command: requestOf(item), sequence, spans, positions: undefined })
    else {
      while (items[end]?.sequence === sequence) end++
      requests.push(packOf(items.slice(start, end), sequence))
    }
  }
  return requests
}

const wasSkipped = Exit.fail<Skipped>({ _tag: "Skipped", message: "has skipped this command of a pack" })

/** Returns one answer for each item, from the answers to the requests. */
export const answersOf = <E>(requests: ReadonlyArray<Request>, answers: Answers<E>): Answers<E | Skipped> => {
  const all: Array<Exit.Exit<Uint8Array, E | Skipped>> = []
  answers.forEach((answer, i) => {
    const positions = requests[i]?.positions
    const replies = positions && Exit.isSuccess(answer) ? Packs.split(answer.value) : undefined
    for (const position of positions ?? [0]) {
      // An earlier attempt, whose reply the session repeats, may have had fewer parts.
      const reply = replies && (replies[position] ?? Packs.skipped)
      all.push(reply === undefined ? answer : reply.length === 0 ? wasSkipped : Exit.succeed(reply))
    }
  })
  return all
}
