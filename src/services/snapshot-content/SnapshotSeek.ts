/**
 * Lets a reader jump ahead in the content of a snapshot. Positions count from the end, so they stay
 * valid in a stream that lacks the beginning. A stream without this ability is read in order.
 */
import type * as Stream from "effect/Stream"

/** Returns the last `bytes` of the content, or all of it if it is shorter. */
export type ContentEnd<E> = (bytes: number) => Stream.Stream<Uint8Array, E>

const ends = new WeakMap<object, ContentEnd<unknown>>()

/** Returns `content`, whose readers can then jump ahead with `end`. */
export const attach = <E>(
  content: Stream.Stream<Uint8Array, E>,
  end: ContentEnd<E> | undefined
): Stream.Stream<Uint8Array, E> => {
  if (end !== undefined) ends.set(content, end)
  return content
}

export const of = <E>(content: Stream.Stream<Uint8Array, E>): ContentEnd<E> | undefined =>
  ends.get(content) as ContentEnd<E> | undefined
