/**
 * Writes and reads the state of several state machines as one snapshot.
 *
 * ```
 * content = "tsm" · 1 · length u32 · JSON of the machines · store · machine × machines · sizes   (big-endian)
 *         | "tsm" · 2 · length u32 · JSON of the machines · length u32 · JSON of the dropped ones
 *           · store · machine × machines · sizes, if a machine was dropped
 *         | the content of the store alone, if no machine was ever opened
 * store, machine = (length u32 · bytes) × pieces · 0 u32
 * sizes   = size of a machine u48 × machines · "tsms", or nothing if no machine has pages
 * ```
 *
 * The sizes at the end let a reader skip the pages of a database without reading them. Earlier
 * releases of Titan neither write nor read the sizes.
 */
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { look, type Plan, skip } from "../../support/CuttingPlan.ts"
import { jsonBytes } from "../machine/encoding/JsonBytes.ts"
import { SchemaLayout } from "../machine/encoding/SchemaLayout.ts"
import { Version } from "../machine/encoding/SchemaNotes.ts"
import { framed, framedInPieces, Incoming, lengthOf, unreadable } from "../snapshot-content/ContentFrames.ts"
import * as SnapshotSeek from "../snapshot-content/SnapshotSeek.ts"
import { databaseOf } from "../status/MachineStatus.ts"

const Head = Schema.Struct({
  name: Schema.String,
  /** The feature level of the machine. */
  level: Schema.Int,
  /** The index of the log entry that opened the machine or last raised its level. */
  index: Schema.Int,
  /** The machine's running version. `command` and `state` below describe this version. */
  version: Version,
  /** The schema with which the machine's latest commands were written. */
  command: Schema.optionalKey(SchemaLayout),
  /** The schema with which the machine's state was written. */
  state: Schema.optionalKey(SchemaLayout)
})

/**
 * A snapshot's description of an *open* machine, one that a log entry has added to the cluster. The
 * description is the same on all servers.
 */
export type Head = typeof Head.Type

const heads = jsonBytes(Schema.Array(Head))

const Dropped = Schema.Struct({ name: Schema.String, index: Schema.Int })

/** A machine that an operator has dropped, and the index of the entry that has done so. */
export type Dropped = typeof Dropped.Type

const drops = jsonBytes(Schema.Array(Dropped))

const mark = new TextEncoder().encode("tsm")
const plainFormat = 1
const formatWithDrops = 2

const isKnown = (format: number | undefined): boolean => format === plainFormat || format === formatWithDrops

const sizesMark = new TextEncoder().encode("tsms")
const sizeBytes = 6

/**
 * Returns one flag for the store and one for each machine: true if its content is database pages.
 * The flag is derived from the machine's name, because the snapshot format has no field for it.
 */
const partsWithPages = (machines: ReadonlyArray<Pick<Head, "name">>): ReadonlyArray<boolean> => [
  false,
  ...machines.map(({ name }) => databaseOf(name) !== undefined)
]

const hasMark = (beginning: Uint8Array): boolean => mark.every((byte, i) => beginning[i] === byte)

/**
 * Puts a length before each chunk, and ends with an empty frame. Chunks are copied, because a
 * machine may reuse their memory. Only database pages are passed on without a copy.
 */
const framedContent = (content: Stream.Stream<Uint8Array>, hasPages: boolean): Stream.Stream<Uint8Array> =>
  content.pipe(
    Stream.filter(({ length }) => length > 0),
    (pieces) => hasPages ? Stream.flattenIterable(Stream.map(pieces, framedInPieces)) : Stream.map(pieces, framed),
    Stream.concat(Stream.succeed(framed(new Uint8Array())))
  )

const encodeSizes = (sizes: ReadonlyArray<number>): Uint8Array => {
  const bytes = new Uint8Array(sizeBytes * sizes.length + sizesMark.length)
  const view = new DataView(bytes.buffer)
  for (const [i, size] of sizes.entries()) {
    view.setUint16(sizeBytes * i, Math.floor(size / 2 ** 32))
    view.setUint32(sizeBytes * i + 2, size % 2 ** 32)
  }
  bytes.set(sizesMark, sizeBytes * sizes.length)
  return bytes
}

const beginningOf = (machines: ReadonlyArray<Head>, dropped: ReadonlyArray<Dropped>): Stream.Stream<Uint8Array> =>
  dropped.length === 0
    ? Stream.make(Uint8Array.of(...mark, plainFormat), framed(heads.encode(machines)))
    : Stream.make(
      Uint8Array.of(...mark, formatWithDrops),
      framed(heads.encode(machines)),
      framed(drops.encode(dropped))
    )

/** Returns the content of a snapshot with machines. The store is the first of `contents`. */
export const write = (
  machines: ReadonlyArray<Head>,
  contents: ReadonlyArray<Stream.Stream<Uint8Array>>,
  dropped: ReadonlyArray<Dropped> = []
): Stream.Stream<Uint8Array> =>
  Stream.suspend(() => {
    const sizes = contents.map(() => 0)
    const hasPages = partsWithPages(machines)
    const counted = (content: Stream.Stream<Uint8Array>, i: number): Stream.Stream<Uint8Array> =>
      Stream.map(framedContent(content, hasPages[i] === true), (frame) => {
        sizes[i] = (sizes[i] ?? 0) + frame.length
        return frame
      })
    const parts = contents.map(counted).reduce(
      (before, content) => Stream.concat(before, content),
      beginningOf(machines, dropped)
    )
    return hasPages.includes(true) ? Stream.concat(parts, Stream.sync(() => encodeSizes(sizes.slice(1)))) : parts
  })

/**
 * The range of frame sizes that a storage can share between snapshots. The storage holds no more
 * than `bytesMax` in memory at once.
 */
export interface FrameSizes {
  readonly bytesMin: number
  readonly bytesMax: number
}

const decodeNames = Schema.decodeOption(Schema.fromJsonString(Schema.Array(Schema.Struct({ name: Head.fields.name }))))

/**
 * Marks the frames that hold database pages, so that the storage can share them between snapshots.
 * It never throws, because the snapshot's bytes may not be verified yet.
 */
export function* findPages({ bytesMax, bytesMin }: FrameSizes): Plan<"Plain" | "Pages"> {
  const beginning = yield look(mark.length + 1)
  const format = beginning[mark.length]
  if (!hasMark(beginning) || !isKnown(format)) return
  const headsBytes = lengthOf(yield look(4))
  if (headsBytes > bytesMax) return
  const machines = decodeNames(new TextDecoder().decode(yield look(headsBytes)))
  if (format === formatWithDrops) yield skip(lengthOf(yield look(4)))
  const parts = partsWithPages(Option.getOrElse(machines, () => []))
  for (const hasPages of parts.slice(0, parts.lastIndexOf(true) + 1)) {
    for (let bytes; (bytes = lengthOf(yield look(4))) > 0;) {
      yield hasPages && bytes >= bytesMin && bytes <= bytesMax ? { kind: "Pages", bytes, isWhole: true } : skip(bytes)
    }
  }
}

const noBytes = Effect.succeed(new Uint8Array())

/**
 * Passes one machine's content to `receive`. Returns the rest that `receive` has not read, or
 * `undefined` if it has read to the end.
 */
const readContent = <E>(
  incoming: Incoming<E>,
  receive: (content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
): Effect.Effect<Stream.Stream<Uint8Array, E> | undefined, E> => {
  let isEnded = false
  const next = Effect.suspend((): Effect.Effect<readonly [Uint8Array, undefined] | undefined, E> =>
    Effect.map(isEnded ? noBytes : incoming.frame, (bytes) => {
      isEnded = bytes.length === 0
      return isEnded ? undefined : [bytes, undefined]
    })
  )
  const content = Stream.unfold(undefined, () => next)
  return Effect.map(receive(content), () => isEnded ? undefined : content)
}

/**
 * Skips ahead: returns a reader that begins at machine number `position`, of `count` machines.
 * Returns `undefined` if the snapshot doesn't end with the sizes of its machines.
 */
const jump = Effect.fnUntraced(function*<E>(end: SnapshotSeek.ContentEnd<E>, position: number, count: number) {
  const sizesBytes = sizeBytes * count + sizesMark.length
  const sizes = yield* new Incoming(yield* Stream.toPull(end(sizesBytes))).peek(sizesBytes)
  if (!sizesMark.every((byte, i) => sizes[sizeBytes * count + i] === byte)) return undefined
  const view = new DataView(sizes.buffer, sizes.byteOffset)
  let bytes = sizesBytes
  for (let at = sizeBytes * position; at < sizeBytes * count; at += sizeBytes) {
    bytes += view.getUint16(at) * 2 ** 32 + view.getUint32(at + 2)
  }
  return new Incoming(yield* Stream.toPull(end(bytes)))
})

/**
 * Passes the content of the store and that of each machine to `receive`, in the order of the
 * snapshot. Before that, it calls `begin` with the open and the dropped machines. If `content`
 * supports seeking (`SnapshotSeek.ts`), the bytes that `receive` doesn't consume are skipped
 * without being read.
 */
export const read = <E>(
  content: Stream.Stream<Uint8Array, E>,
  receive: {
    readonly begin: (machines: ReadonlyArray<Head>, dropped: ReadonlyArray<Dropped>) => void
    readonly store: (content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
    readonly machine: (machine: Head, content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
  }
): Effect.Effect<void, E> =>
  Effect.scoped(Effect.gen(function*() {
    let incoming = new Incoming(yield* Stream.toPull(content))
    const beginning = yield* incoming.peek(mark.length + 1)
    if (!hasMark(beginning)) {
      receive.begin([], [])
      return yield* receive.store(incoming.rest)
    }
    const found = beginning[mark.length]
    if (!isKnown(found)) {
      const known = `${plainFormat} and ${formatWithDrops}`
      throw unreadable(`its state machines have format ${found}, and this version of Titan reads formats ${known}`)
    }
    yield* incoming.take(mark.length + 1)
    const machines = heads.decode(yield* incoming.frame)
    receive.begin(machines, found === formatWithDrops ? drops.decode(yield* incoming.frame) : [])
    const end = SnapshotSeek.of(content)
    let left = yield* readContent(incoming, receive.store)
    for (const [position, machine] of machines.entries()) {
      if (left !== undefined) {
        const ahead = end && (yield* jump(end, position, machines.length))
        if (ahead === undefined) yield* Stream.runDrain(left)
        else incoming = ahead
      }
      left = yield* readContent(incoming, (part) => receive.machine(machine, part))
    }
    if (left !== undefined && end === undefined) yield* Stream.runDrain(left)
  }))
