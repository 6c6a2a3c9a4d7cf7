/**
 * Writes and reads the state of a state machine that `make` has made.
 *
 * ```
 * content = "\0tree 1" · tree       from `firstLevel.ownMachines` on; see `state/Tokens.ts`
 *         | whole state             see `legacy/WholeState.ts`
 * ```
 */
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { Incoming, unreadable } from "../../snapshot-content/ContentFrames.ts"
import * as DeepJson from "../json/DeepJson.ts"
import * as WholeState from "../legacy/WholeState.ts"
import { LostPart } from "../versions/StateRestoring.ts"
import { complete, type Run } from "./Conversion.ts"
import * as SchemaCompiler from "./SchemaCompiler.ts"
import { Box, jsonType, KeyLists } from "./Tree.ts"
import { TreeReader } from "./TreeReader.ts"
import * as TreeWriter from "./TreeWriter.ts"

/**
 * - `Whole` is the format below `firstLevel.ownMachines`. It takes one turn, and loses the order of
 *   properties.
 * - `Ordered` keeps the order. Its bytes depend only on the state and the schema.
 * - `Sorted` is only for hashes. It is equal for a state and its copy through `Whole`.
 */
export type Form = "Whole" | "Ordered" | "Sorted"

/** The default form is `Whole`. `encode` and `decode` take one turn. */
export interface StateContent<S> {
  readonly encode: (state: S, form?: Form) => Uint8Array
  readonly decode: (bytes: Uint8Array) => S
  readonly write: (state: S, form?: Form) => Stream.Stream<Uint8Array>
  readonly read: <E>(content: Stream.Stream<Uint8Array, E>) => Effect.Effect<S, E>
}

/** Annotates a schema that encodes any state as JSON text. Such a state is its own tree. */
export const asJsonText = { "titan/isJsonText": true } as const

const isJsonText = ({ ast }: Schema.Constraint): boolean => ast.annotations?.["titan/isJsonText"] === true

const mark = new TextEncoder().encode("\0tree 1")

const hasMark = (bytes: Uint8Array): boolean => mark.every((byte, i) => bytes[i] === byte)

const pieceBytes = 64 << 10

const compilers = {
  Ordered: SchemaCompiler.make("Ordered"),
  Sorted: SchemaCompiler.make("Sorted"),
  Reading: SchemaCompiler.make("Reading")
}

const begin = (lists: KeyLists): Run => ({ pace: new SlicedWork.Pace(), lists, dropped: 0 })

/** Each `yield` ends a slice, and may give bytes. */
function* writing(schema: Schema.Constraint, state: unknown, form: "Ordered" | "Sorted"): Generator<unknown, void> {
  const run = begin(new KeyLists())
  const isJson = isJsonText(schema)
  const tree = isJson ? new Box(jsonType, state) : yield* complete(compilers[form].of(schema.ast), state, run)
  if (form === "Ordered") yield mark.slice()
  yield* TreeWriter.pieces(tree, run.lists, form === "Sorted" && !isJson)
}

function* stateOf<S>(schema: Schema.Codec<S, unknown>, tree: unknown, run: Run): SlicedWork.Steps<S> {
  const isJson = tree instanceof Box && tree.type === jsonType
  if (isJson && isJsonText(schema)) return tree.value as S
  return (yield* complete(compilers.Reading.of(schema.ast), isJson ? DeepJson.stringify(tree.value) : tree, run)) as S
}

const readTree = Effect.fnUntraced(function*<E>(incoming: Incoming<E>) {
  const reader = new TreeReader()
  yield* incoming.take(mark.length)
  while (!reader.isDone) {
    reader.read(yield* incoming.frame, yield* incoming.frame)
    yield* Effect.yieldNow
  }
  // The source may verify its checksum only at its end.
  if ((yield* incoming.peek(1)).length > 0) throw unreadable("bytes follow the state")
  return reader
})

const decodeTree = (bytes: Uint8Array): TreeReader => {
  const reader = new TreeReader()
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  let end = mark.length
  const frame = (): Uint8Array => {
    const start = end + 4
    end = start > bytes.length ? start : start + view.getUint32(end)
    if (end > bytes.length) throw unreadable("it ends too early")
    return bytes.subarray(start, end)
  }
  while (!reader.isDone) reader.read(frame(), frame())
  return reader
}

const explained = <A>(decoding: Effect.Effect<A>): Effect.Effect<A> =>
  Effect.catchDefect(decoding, (cause) => {
    const problem = "the snapshot holds no state of this state machine; was it taken by another version of it?"
    return Effect.die(new Error(`${problem} ${String(cause)}`, { cause }))
  })

const inPieces = (bytes: Uint8Array): ReadonlyArray<Uint8Array> =>
  Array.from(
    { length: Math.ceil(bytes.length / pieceBytes) },
    (_, i) => bytes.subarray(i * pieceBytes, (i + 1) * pieceBytes)
  )

const readInPart = (lost: string): Error => new Error(`it would be read only in part: ${lost}`)

export const make = <S>(schema: Schema.Codec<S, unknown>): StateContent<S> => {
  const whole = WholeState.make(schema)
  return {
    encode: (state, form = "Whole") =>
      form === "Whole"
        ? whole.encode(state)
        : TreeWriter.gathered(writing(schema, state, form)),
    decode: (bytes) => {
      if (!hasMark(bytes)) return whole.decode(bytes)
      const { lists, tree } = decodeTree(bytes)
      return SlicedWork.finish(stateOf(schema, tree, begin(lists)))
    },
    write: (state, form = "Whole") =>
      Stream.suspend(() =>
        form === "Whole"
          ? Stream.fromArray(inPieces(whole.encode(state)))
          : Stream.fromIterable(writing(schema, state, form), { chunkSize: 1 }).pipe(
            Stream.tap(() => Effect.yieldNow),
            Stream.filter(Predicate.isUint8Array)
          )
      ),
    read: <E>(content: Stream.Stream<Uint8Array, E>) =>
      Effect.scoped(Effect.gen(function*() {
        const lost = yield* LostPart
        const incoming = new Incoming<E>(yield* Stream.toPull(content))
        if (!hasMark(yield* incoming.peek(mark.length))) {
          const bytes = yield* Stream.mkUint8Array(incoming.rest)
          const state = yield* explained(Effect.sync(() => whole.decode(bytes)))
          if (lost !== undefined && whole.encode(state).length < bytes.length) throw readInPart(lost)
          return state
        }
        const { lists, tree } = yield* readTree(incoming)
        const run = begin(lists)
        const state = yield* explained(SlicedWork.run(stateOf(schema, tree, run)))
        if (lost !== undefined && run.dropped > 0) throw readInPart(lost)
        return state
      }))
  }
}
