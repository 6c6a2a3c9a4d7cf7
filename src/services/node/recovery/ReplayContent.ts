/**
 * Format 5 of a snapshot's content (`SessionContent.ts`): an earlier state, and the committed
 * entries that follow it. A restore from an archive writes this format, because only the server's
 * own program can apply these entries. When the server starts, it applies them and saves an
 * ordinary snapshot instead (`Replay.ts`).
 *
 * ```
 * content = format u8 (5) · base u48 · last u48 · levelMin u48 · state · entries          (big-endian)
 * state   = (length u32 · bytes)… · 0 u32         the content of the snapshot that ends at `base`
 * entries = (length u32 · block)… · 0 u32         those after `base` up to `last`, as in the log
 * ```
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Raised } from "../../../domain/Levels.ts"
import { framed, framedInPieces, Incoming } from "../../snapshot-content/ContentFrames.ts"
import { readU48, replayFormat, toDataView, writeU48 } from "../../snapshot-content/SessionContent.ts"

/**
 * The state is the one after entry `base`, and the entries go up to `last`. Both are indices of the
 * original cluster, which committed the entries.
 */
export interface Head {
  readonly base: LogIndex
  readonly last: LogIndex
  /** After the replay, the feature level is raised to at least this one (`levelAtLeast`). */
  readonly levelMin: number
}

const headBytes = 19

/**
 * Raises the feature level of a restored cluster to at least `levelMin`, from `index` on. A cluster
 * at level 0 (`level` is `undefined`) stays at that level.
 */
export const levelAtLeast = (level: Raised | undefined, levelMin: number, index: LogIndex): Raised | undefined =>
  level !== undefined && level.level < levelMin ? { level: levelMin, index } : level

const encodeHead = ({ base, last, levelMin }: Head): Uint8Array => {
  const bytes = new Uint8Array(headBytes)
  bytes[0] = replayFormat
  for (const [i, value] of [base, last, levelMin].entries()) writeU48(toDataView(bytes), 1 + 6 * i, value)
  return bytes
}

const toFrames = <E>(pieces: Stream.Stream<Uint8Array, E>): Stream.Stream<Uint8Array, E> =>
  pieces.pipe(
    Stream.filter(({ length }) => length > 0),
    Stream.map(framedInPieces),
    Stream.flattenIterable,
    Stream.concat(Stream.succeed(framed(new Uint8Array())))
  )

export const write = <E>(
  head: Head,
  state: Stream.Stream<Uint8Array, E>,
  blocks: Stream.Stream<Uint8Array, E>
): Stream.Stream<Uint8Array, E> =>
  Stream.succeed(encodeHead(head)).pipe(Stream.concat(toFrames(state)), Stream.concat(toFrames(blocks)))

/**
 * The parts of the content. Each stream can be read only once, and `state` can't be read after
 * `blocks`.
 */
export interface Opened<E> {
  readonly head: Head
  readonly state: Stream.Stream<Uint8Array, E>
  readonly blocks: Stream.Stream<Uint8Array, E>
}

/** Returns the bytes of the state. A further run continues where the last one stopped. */
const stateIn = <E>(incoming: Incoming<E>): Stream.Stream<Uint8Array, E> => {
  let isEnded = false
  let leftBytes = 0
  const next = Effect.gen(function*() {
    if (leftBytes === 0 && !isEnded) leftBytes = toDataView(yield* incoming.take(4)).getUint32(0)
    isEnded = leftBytes === 0
    if (isEnded) return undefined
    // Pass each piece on as it arrives. Joining them into whole frames would copy all pages of a
    // database.
    const piece = yield* incoming.takeSome(leftBytes)
    leftBytes -= piece.length
    return [piece, undefined] as const
  })
  return Stream.unfold(undefined, () => next)
}

const blocksIn = <E>(incoming: Incoming<E>): Stream.Stream<Uint8Array, E> =>
  Stream.takeWhile(Stream.fromEffectRepeat(incoming.frame), ({ length }) => length > 0)

export const open = Effect.fnUntraced(function*<E>(
  content: Stream.Stream<Uint8Array, E>
): Effect.fn.Return<Opened<E>, E, Scope.Scope> {
  const incoming = new Incoming(yield* Stream.toPull(content))
  const view = toDataView(yield* incoming.take(headBytes))
  const state = stateIn(incoming)
  return {
    head: { base: readU48(view, 1), last: readU48(view, 7), levelMin: readU48(view, 13) },
    state,
    blocks: Stream.concat(Stream.drain(state), blocksIn(incoming))
  }
})
