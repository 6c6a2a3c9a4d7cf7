/**
 * Writes and reads the state of several state machines as one snapshot.
 *
 * ```
 * content = "tsm" · 1 · length u32 · JSON of the machines · store · machine × machines · sizes   (big-endian)
 *         | the content of the store alone, if no machine is open
 * store, machine = (length u32 · bytes) × pieces · 0 u32
 * sizes   = size of a machine u48 × machines · "tsms", or nothing if no machine is a database
 * ```
 *
 * The sizes let a reader jump over the pages of a database. Earlier versions neither write nor read
 * them.
 */
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { framed, framedInPieces, Incoming, unreadable } from "../machine/ContentFrames.ts"
import { databaseOf } from "../machine/MachineNames.ts"
import { SchemaLayout } from "../machine/SchemaLayout.ts"
import { jsonBytes } from "../machine/SchemaNotes.ts"
import * as SnapshotSeek from "../SnapshotSeek.ts"

const Head = Schema.Struct({
  name: Schema.String,
  /** The feature level of the machine. */
  level: Schema.Int,
  /** The entry that has opened the machine or raised its level. */
  index: Schema.Int,
  /** The schema of its latest commands. */
  command: Schema.optionalKey(SchemaLayout),
  /** The schema with which its state was written. */
  state: Schema.optionalKey(SchemaLayout)
})

/** An open machine, as all servers know it. */
export type Head = typeof Head.Type

const heads = jsonBytes(Schema.Array(Head))

const mark = new TextEncoder().encode("tsm")
const format = 1

const sizesMark = new TextEncoder().encode("tsms")
const sizeBytes = 6

/** Only a database's pieces pass without a copy, because other machines may reuse their memory. */
const framedContent = (content: Stream.Stream<Uint8Array>, isDatabase: boolean): Stream.Stream<Uint8Array> =>
  content.pipe(
    Stream.filter(({ length }) => length > 0),
    (pieces) => isDatabase ? Stream.flattenIterable(Stream.map(pieces, framedInPieces)) : Stream.map(pieces, framed),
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

/** Returns the content of a snapshot with machines. The store is the first of `contents`. */
export const write = (
  machines: ReadonlyArray<Head>,
  contents: ReadonlyArray<Stream.Stream<Uint8Array>>
): Stream.Stream<Uint8Array> =>
  Stream.suspend(() => {
    const sizes = contents.map(() => 0)
    const isDatabase = [false, ...machines.map(({ name }) => databaseOf(name) !== undefined)]
    const counted = (content: Stream.Stream<Uint8Array>, i: number): Stream.Stream<Uint8Array> =>
      Stream.map(framedContent(content, isDatabase[i] === true), (frame) => {
        sizes[i] = (sizes[i] ?? 0) + frame.length
        return frame
      })
    const parts = contents.map(counted).reduce(
      (before, content) => Stream.concat(before, content),
      Stream.make(Uint8Array.of(...mark, format), framed(heads.encode(machines)))
    )
    return isDatabase.includes(true) ? Stream.concat(parts, Stream.sync(() => encodeSizes(sizes.slice(1)))) : parts
  })

const noBytes = Effect.succeed(new Uint8Array())

/** Passes one framed content to `receive`. Returns what it has left, unless it has read the end. */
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
 * Returns the content from the machine at `position` on, which is one of `count`. Returns
 * `undefined` if the snapshot has no sizes.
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
 * Passes the content of the store and those of the machines to `receive`, in the order of the
 * snapshot. `begin` first gets the machines. If `content` allows it (`SnapshotSeek.ts`), the bytes
 * that a receiver leaves are not read.
 */
export const read = <E>(
  content: Stream.Stream<Uint8Array, E>,
  receive: {
    readonly begin: (machines: ReadonlyArray<Head>) => void
    readonly store: (content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
    readonly machine: (machine: Head, content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
  }
): Effect.Effect<void, E> =>
  Effect.scoped(Effect.gen(function*() {
    let incoming = new Incoming(yield* Stream.toPull(content))
    const beginning = yield* incoming.peek(mark.length + 1)
    if (!mark.every((byte, i) => beginning[i] === byte)) {
      receive.begin([])
      return yield* receive.store(incoming.rest)
    }
    const found = beginning[mark.length]
    if (found !== format) {
      throw unreadable(`its state machines have format ${found}, and this version of Titan reads format ${format}`)
    }
    yield* incoming.take(mark.length + 1)
    const machines = heads.decode(yield* incoming.frame)
    receive.begin(machines)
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
