/**
 * The snapshot of a machine from `StateMachine.make`: its timers and events, and then its state.
 *
 * ```
 * content = "\0parts 2" · version · part × … · end · state   for other versions of a machine than 1
 *         | "\0parts 1" · part × … · end · state             from `firstLevel.ownMachines` on
 *         | state                                            see `StateContent.ts`
 * part    = name · piece × … · end                           each is a frame; `end` is empty
 * version = a frame with decimal digits
 * ```
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { areSame } from "../../../support/Bytes.ts"
import type * as SlicedWork from "../../scheduling/SlicedWork.ts"
import { framed, Incoming } from "../../snapshot-content/ContentFrames.ts"

/** Data that a machine keeps beside its state, such as its timers or its events. */
export interface Part {
  readonly name: string
  /**
   * Captures the present content, and must be quick. Encoding happens later, when the result is
   * iterated. No piece may be empty.
   */
  capture(): Iterable<Uint8Array>
  /**
   * Restores the part from the pieces that `capture` made. `pieces` is empty if the snapshot lacks
   * this part.
   */
  restore(pieces: ReadonlyArray<Uint8Array>): SlicedWork.Steps<void>
}

/** Everything that precedes the state. */
export interface Head {
  readonly version: number
  readonly parts: ReadonlyMap<string, ReadonlyArray<Uint8Array>>
}

const versionedMark = new TextEncoder().encode("\0parts 2")

const mark = new TextEncoder().encode("\0parts 1")

/**
 * The approximate size of a piece of a snapshot. Each item counts as its own size plus 128 bytes.
 */
const pieceBytes = 64 << 10

/** Divides items into groups of about `pieceBytes`. Each group becomes one piece of a snapshot. */
export function* inGroups<A>(items: Iterable<A>, sizeOf: (item: A) => number): Generator<ReadonlyArray<A>> {
  let group: Array<A> = []
  let bytes = 0
  for (const item of items) {
    group.push(item)
    bytes += 128 + sizeOf(item)
    if (bytes < pieceBytes) continue
    yield group
    group = []
    bytes = 0
  }
  if (group.length > 0) yield group
}

function* frames(
  parts: ReadonlyArray<{ readonly name: string; readonly pieces: Iterable<Uint8Array> }>,
  version: number
): Generator<Uint8Array> {
  yield (version === 1 ? mark : versionedMark).slice()
  if (version !== 1) yield framed(new TextEncoder().encode(String(version)))
  for (const { name, pieces } of parts) {
    yield framed(new TextEncoder().encode(name))
    for (const piece of pieces) yield framed(piece)
    yield framed(new Uint8Array())
  }
  yield framed(new Uint8Array())
}

/**
 * Returns the content of a snapshot. It captures the parts at once, and encodes them when the
 * stream runs.
 */
export const write = (
  parts: ReadonlyArray<Pick<Part, "name" | "capture">>,
  state: Stream.Stream<Uint8Array>,
  version = 1
): Stream.Stream<Uint8Array> => {
  const captured = parts.map((part) => ({ name: part.name, pieces: part.capture() }))
  return Stream.fromIterable(frames(captured, version), { chunkSize: 1 }).pipe(
    Stream.tap(() => Effect.yieldNow),
    Stream.concat(state)
  )
}

/** Returns the version, the pieces of each part, and the content of the state. */
export const split = Effect.fnUntraced(function*<E>(content: Stream.Stream<Uint8Array, E>) {
  const incoming = new Incoming<E>(yield* Stream.toPull(content))
  const parts = new Map<string, ReadonlyArray<Uint8Array>>()
  const beginning = (yield* incoming.peek(mark.length)).subarray(0, mark.length)
  const isVersioned = areSame(beginning, versionedMark)
  let version = 1
  if (isVersioned || areSame(beginning, mark)) {
    yield* incoming.take(mark.length)
    if (isVersioned) version = Number(new TextDecoder().decode(yield* incoming.frame))
    for (let name = yield* incoming.frame; name.length > 0; name = yield* incoming.frame) {
      const pieces: Array<Uint8Array> = []
      for (let piece = yield* incoming.frame; piece.length > 0; piece = yield* incoming.frame) pieces.push(piece)
      parts.set(new TextDecoder().decode(name), pieces)
    }
  }
  return { version, parts, state: incoming.rest }
})
