/**
 * Keeps the first reply to each idempotency key of a machine.
 *
 * Keys age only by entries in which a leader states the time that its monotonic clock has measured
 * (`KeyAging.ts`). A key's age begins at the first such entry after its command. So neither a wrong
 * date nor an outage can end a key early.
 *
 * ```
 * part   = format u8 (1) · time f64, and then the pieces of the generations
 * piece  = seconds to keep u32 · beginning of the age f64, or -1 · record × …
 * record = id, 16 bytes · length u32 · kept
 * kept   = fingerprint, 8 bytes · version of the machine u16 · reply        (numbers are big-endian)
 * ```
 */
import type { Steps } from "../../scheduling/SlicedWork.ts"
import { fingerprintAt, idAt, markBytes } from "../encoding/KeyEntries.ts"
import type { Part } from "../encoding/ReducerContent.ts"
import * as Reply from "../encoding/Reply.ts"

/** The keys that began to age together. Its arrays only grow, so a snapshot needs no copy. */
interface Generation {
  readonly keepSeconds: number
  bornMs: number
  /** These are Latin-1 text, which takes a fraction of the memory of a `Uint8Array`. */
  readonly ids: Array<string>
  readonly kept: Array<string>
}

interface Captured extends Readonly<Generation> {
  readonly count: number
}

const format = 1
const unborn = -1
const idBytes = fingerprintAt - idAt
const fingerprintBytes = markBytes - fingerprintAt
const pieceHeadBytes = 12
const pieceBytes = 64 << 10

const viewOf = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

const endOf = ({ bornMs, keepSeconds }: Generation): number => bornMs + 1000 * keepSeconds

function* piecesOf({ bornMs, count, ids, keepSeconds, kept }: Captured): Generator<Uint8Array> {
  for (let next = 0; next < count;) {
    let end = next
    let bytes = pieceHeadBytes
    while (end < count && bytes < pieceBytes) bytes += idBytes + 4 + (kept[end++] as string).length
    const piece = Buffer.alloc(bytes)
    let at = piece.writeDoubleBE(bornMs, piece.writeUInt32BE(keepSeconds))
    for (; next < end; next++) {
      const one = kept[next] as string
      at += piece.write(ids[next] as string, at, "latin1")
      at = piece.writeUInt32BE(one.length, at)
      at += piece.write(one, at, "latin1")
    }
    yield piece
  }
}

function* encoded(timeMs: number, generations: ReadonlyArray<Captured>): Generator<Uint8Array> {
  const head = Buffer.alloc(9, format)
  head.writeDoubleBE(timeMs, 1)
  yield head
  for (const generation of generations) yield* piecesOf(generation)
}

export class KeyTable implements Part {
  readonly name = "keys"
  /** By the first byte of the id, because V8 enlarges a `Map` at once, and only up to 2²⁴ keys. */
  #shards: Array<Map<string, string>> = []
  /** By the seconds to keep, and then oldest first. No list is empty. */
  readonly #generations = new Map<number, Array<Generation>>()
  #timeMs = 0
  size = 0

  #shardOf(id: string): Map<string, string> {
    return this.#shards[id.charCodeAt(0)] ??= new Map()
  }

  /** Takes a command with a key. */
  has(command: Uint8Array): boolean {
    const id = viewOf(command).toString("latin1", idAt, fingerprintAt)
    return this.#shardOf(id).has(id)
  }

  /**
   * Returns the kept reply to a command with a key, or else calls `execute`. It keeps a typed
   * failure too, because a late copy of the command could otherwise succeed after the refusal.
   */
  answer(command: Uint8Array, version: number, execute: () => Uint8Array): Uint8Array {
    const view = viewOf(command)
    const id = view.toString("latin1", idAt, fingerprintAt)
    const known = this.#shardOf(id).get(id)
    if (known !== undefined) {
      if (!known.startsWith(view.toString("latin1", fingerprintAt, markBytes))) return Reply.keyReused
      const kept = Buffer.from(known, "latin1")
      return Reply.repeated({
        version: kept.readUInt16BE(fingerprintBytes),
        reply: kept.subarray(fingerprintBytes + 2)
      })
    }
    const reply = execute()
    if (reply[0] !== Reply.understood) return reply
    const kept = Buffer.allocUnsafe(fingerprintBytes + 2 + reply.length)
    view.copy(kept, 0, fingerprintAt, markBytes)
    kept.set(reply, kept.writeUInt16BE(version, fingerprintBytes))
    this.#add(this.#generationOf(view.readUInt32BE(2), unborn), id, kept.toString("latin1"))
    return reply
  }

  #generationOf(keepSeconds: number, bornMs: number): Generation {
    const all = this.#generations.get(keepSeconds) ?? []
    const last = all.at(-1)
    if (last?.bornMs === bornMs) return last
    const next: Generation = { keepSeconds, bornMs, ids: [], kept: [] }
    all.push(next)
    this.#generations.set(keepSeconds, all)
    return next
  }

  #add(generation: Generation, id: string, kept: string): void {
    generation.ids.push(id)
    generation.kept.push(kept)
    this.#shardOf(id).set(id, kept)
    this.size++
  }

  /** The time after which `age` would change something. It is `Infinity` without keys. */
  get dueInMs(): number {
    let dueInMs = Infinity
    for (const all of this.#generations.values()) {
      dueInMs = Math.min(dueInMs, all.at(-1)?.bornMs === unborn ? 0 : endOf(all[0] as Generation) - this.#timeMs)
    }
    return dueInMs
  }

  /** Applies an entry of the leader. */
  age(elapsedMs: number): void {
    this.#timeMs += elapsedMs
    for (const [keepSeconds, all] of this.#generations) {
      const last = all.at(-1) as Generation
      if (last.bornMs === unborn) last.bornMs = this.#timeMs
      const living = all.findIndex((one) => endOf(one) > this.#timeMs)
      for (const { ids } of all.splice(0, living < 0 ? all.length : living)) {
        for (const id of ids) this.#shardOf(id).delete(id)
        this.size -= ids.length
      }
      if (all.length === 0) this.#generations.delete(keepSeconds)
    }
    // A snapshot without keys has no time.
    if (this.size === 0) this.clear()
  }

  clear(): void {
    this.#shards = []
    this.#generations.clear()
    this.#timeMs = 0
    this.size = 0
  }

  capture(): Iterable<Uint8Array> {
    const generations = [...this.#generations.values()].flat()
    return encoded(this.#timeMs, generations.map((one) => Object.assign({ count: one.ids.length }, one)))
  }

  *restore([head, ...pieces]: ReadonlyArray<Uint8Array>): Steps<void> {
    this.clear()
    if (head === undefined) return
    if (head[0] !== format) throw new Error(`the idempotency keys have the unknown format ${head[0]}`)
    this.#timeMs = viewOf(head).readDoubleBE(1)
    for (const piece of pieces.map(viewOf)) {
      const generation = this.#generationOf(piece.readUInt32BE(), piece.readDoubleBE(4))
      for (let at = pieceHeadBytes; at < piece.length;) {
        const start = at + idBytes + 4
        const end = start + piece.readUInt32BE(at + idBytes)
        this.#add(generation, piece.toString("latin1", at, at + idBytes), piece.toString("latin1", start, end))
        at = end
      }
      yield
    }
  }
}
